//! The secrets that define a cluster's SCRAM users.

use millrace_aws::Call;
use millrace_aws_model::msk::{self, BatchAssociateScramSecretResponse as Processed};

use crate::clusters::service::Clusters;
use crate::clusters::spec::Listener;
use crate::error::{Error, Result, ensure};
use crate::rest;

/// MSK's limit.
const MAX_BATCH: usize = 10;

pub async fn associate(clusters: &Clusters, call: &mut Call) -> Result<Processed> {
    let input: msk::BatchAssociateScramSecretRequest = rest::input(call)?;
    let cluster = clusters.store.find(call.label("arn"))?;
    let has_scram = cluster.goal().listeners().contains(&Listener::Scram);
    ensure!(has_scram, "enable SCRAM on cluster {} first", cluster.meta.name);
    cluster.check_serving()?;
    check_batch(&input.secret_arn_list)?;

    let mut unprocessed = Vec::new();
    for arn in input.secret_arn_list {
        unprocessed.extend(refusal(clusters.associate(&cluster.meta.arn, &arn).await, arn)?);
    }
    Ok(Processed { cluster_arn: Some(cluster.meta.arn), unprocessed_scram_secrets: Some(unprocessed) })
}

pub async fn disassociate(clusters: &Clusters, call: &mut Call) -> Result<Processed> {
    let input: msk::BatchDisassociateScramSecretRequest = rest::input(call)?;
    let cluster = clusters.store.find(call.label("arn"))?;
    check_batch(&input.secret_arn_list)?;

    let mut unprocessed = Vec::new();
    for arn in input.secret_arn_list {
        unprocessed.extend(refusal(clusters.disassociate(&cluster.meta.arn, &arn).await, arn)?);
    }
    Ok(Processed { cluster_arn: Some(cluster.meta.arn), unprocessed_scram_secrets: Some(unprocessed) })
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListScramSecretsResponse> {
    let users = clusters.store.find(call.label("arn"))?.scram_users;
    let page = rest::page(call, users.into_keys().map(|arn| (arn.clone(), arn)))?;
    Ok(msk::ListScramSecretsResponse { secret_arn_list: Some(page.items), next_token: page.next_token })
}

fn check_batch(arns: &[String]) -> Result<()> {
    ensure!(arns.len() <= MAX_BATCH, "SecretArnList has at most {MAX_BATCH} entries; send the others separately");
    Ok(())
}

/// An invalid secret fails only itself. Any other failure is worth a retry of the call.
fn refusal(outcome: Result<()>, arn: String) -> Result<Option<msk::UnprocessedScramSecret>> {
    let Err(Error::Invalid(message)) = outcome else { return outcome.map(|()| None) };
    Ok(Some(msk::UnprocessedScramSecret {
        error_code: Some("InvalidSecretArn".into()),
        error_message: Some(message),
        secret_arn: Some(arn),
    }))
}
