//! Credentials reach the bucket only under a key.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::raw::AclRule;
use serde_json::json;

use super::{Bucket, TIERED, destroy, succeed, wait_for_log};

/// The metadata stores it unchanged.
const SALT: &[u8] = b"a-salt-that-a-search-finds";
const RETENTION_MS: &str = "123456789";

fn plan(bucket: &Bucket) -> Plan {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    bucket.plan(1).set("authorizer.class.name", authorizer).set("super.users", "User:ANONYMOUS")
}

/// Leaves a bucket with the snapshots of a cluster that had a user, an ACL and settings.
fn fill(bucket: &Bucket, plan: &Plan, warning: Option<&str>) -> Result<()> {
    let mut cluster = bucket.start(plan)?;
    cluster.create_topic("orders", 1, 1, &[TIERED, ("retention.ms", RETENTION_MS)])?;
    succeed(&cluster, &["config", "set", "cluster", "message.max.bytes=765432", "--yes"])?;

    let mut conn = cluster.connect_long_timeout(1)?;
    let rule = AclRule {
        kind: 2,
        pattern: 3,
        name: "orders",
        principal: "User:alice",
        host: "*",
        operation: 3,
        permission: 3,
    };
    conn.create_acls(&[rule])?;
    let user = ScramCredentialUpsertion::default().with_name("alice".into()).with_mechanism(1).with_iterations(4096);
    let user = user.with_salt(SALT.into()).with_salted_password(vec![7; 32].into());
    let response = conn.request(0, &AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]))?;
    assert_eq!(response.results[0].error_code, 0);

    bucket.wait_for_whole_snapshot(&mut cluster)?;
    warning.map_or(Ok(()), |warning| wait_for_log(&mut cluster, warning))?;
    destroy(&mut cluster)
}

fn snapshots_contain(bucket: &Bucket, part: &[u8]) -> bool {
    let read = |name| fs::read(bucket.path().join("snapshots").join(name)).unwrap();
    bucket.list("snapshots").iter().map(read).any(|bytes| bytes.windows(part.len()).any(|window| window == part))
}

/// Checks the ACL and the settings, and returns the users.
fn restored_users(cluster: &Cluster) -> Result<String> {
    assert_eq!(cluster.connect_long_timeout(1)?.count_acls()?, 1);
    assert!(succeed(cluster, &["config", "list", "topic", "orders", "-o", "json"])?.contains(RETENTION_MS));
    assert!(succeed(cluster, &["config", "list", "cluster", "-o", "json"])?.contains("765432"));
    succeed(cluster, &["user", "list", "-o", "name"])
}

fn key_file(bucket: &Bucket, name: &str, byte: u8) -> Result<String> {
    let path = bucket.scratch(name);
    fs::write(&path, format!("first={}\n", STANDARD.encode([byte; 32])))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
    Ok(path)
}

#[test]
fn users_are_restored_with_the_key_file() -> Result<()> {
    let bucket = Bucket::new()?;
    let keys = key_file(&bucket, "keys", 1)?;
    let plan = plan(&bucket).set("secrets.keys.location", &keys);
    fill(&bucket, &plan, None)?;
    assert!(!snapshots_contain(&bucket, SALT) && !snapshots_contain(&bucket, b"alice"));

    let wrong = key_file(&bucket, "wrong", 2)?;
    for (flags, part) in [(&["--yes"][..], "with --keys"), (&["--yes", "--keys", &wrong], "has another value")] {
        let (code, _, err) = bucket.try_restore(bucket.scratch("unused"), flags)?;
        assert!(code == 1 && err.contains(part), "{code} {err}");
    }
    assert_eq!(bucket.list("claims").len(), 1);

    let (cluster, report) = bucket.restore(&plan, &["--keys", &keys])?;
    assert_eq!((&report["encrypted"], &report["lost_credentials"]), (&json!(true), &json!([])));
    assert_eq!(restored_users(&cluster)?, "alice\n");
    Ok(())
}

#[test]
fn without_a_key_file_users_stay_out_of_the_bucket_and_are_listed() -> Result<()> {
    let bucket = Bucket::new()?;
    fill(&bucket, &plan(&bucket), Some("including SCRAM user alice, because secrets.keys.location is not set"))?;
    assert!(!snapshots_contain(&bucket, SALT) && snapshots_contain(&bucket, b"User:alice"));

    let (cluster, report) = bucket.restore(&plan(&bucket), &[])?;
    assert_eq!(report["lost_credentials"], json!(["SCRAM user alice"]));
    assert!(!restored_users(&cluster)?.contains("alice"));
    Ok(())
}
