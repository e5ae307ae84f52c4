//! STS, KMS options and resource policies. The assertions are in `python/test_keys.py`.

use anyhow::Result;

use super::fixture::Aws;

const SETTING: &str = "aws.volumes.encrypted";

#[test]
fn plain_volumes_have_identities_and_policies_but_no_keys() -> Result<()> {
    Aws::start(1, |plan, _| Ok(plan))?.python("test_keys", "plain_")
}

#[test]
fn keys_are_described_only_while_the_volumes_are_declared_encrypted() -> Result<()> {
    let mut aws = Aws::start(1, |plan, dir| {
        Ok(plan.set(SETTING, "true").set("aws.s3.directory", &dir.join("buckets").to_string_lossy()))
    })?;
    aws.python("test_keys", "declared_")?;

    aws.cluster.stop(1)?;
    let spec = aws.cluster.spec_mut(1)?;
    *spec = spec.clone().set(SETTING, "false");
    aws.cluster.start_node(1)?;
    aws.python("test_keys", "withdrawn_")
}
