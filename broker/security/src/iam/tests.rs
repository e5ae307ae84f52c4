//! Access key files, and policies from Amazon's guide.

use std::net::IpAddr;
use std::sync::Arc;

use millrace_metadata::acl::{Acl, Operation, Pattern, Permission, ResourceKind};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::{Authorizer, AuthorizerConfig, Principal, Subject};

const CLUSTER: &str = "arn:aws:kafka:eu-west-1:123456789012:cluster/test/9f0c-2";

fn file(policy: &Value) -> Value {
    let key = json!({"UserName": "alice", "AccessKeyId": "AKIA1", "SecretAccessKey": "hush", "PolicyDocument": policy});
    json!({"ClusterArn": CLUSTER, "AccessKeys": [key]})
}

fn keys(policy: &Value) -> AccessKeys {
    AccessKeys::read(&file(policy).to_string()).unwrap()
}

fn statement(effect: &str, actions: &[&str], resources: &[&str]) -> Value {
    json!({"Effect": effect, "Action": actions, "Resource": resources})
}

/// The example of "IAM access control" in the developer guide of MSK.
fn amazons_example() -> Value {
    let at = |resource: &str| format!("arn:aws:kafka:eu-west-1:123456789012:{resource}");
    json!({"Version": "2012-10-17", "Statement": [
        statement("Allow", &["kafka-cluster:Connect", "kafka-cluster:AlterCluster", "kafka-cluster:DescribeCluster"], &[CLUSTER]),
        statement("Allow", &["kafka-cluster:*Topic*", "kafka-cluster:WriteData", "kafka-cluster:ReadData"], &[&at("topic/test/*")]),
        statement("Allow", &["kafka-cluster:AlterGroup", "kafka-cluster:DescribeGroup"], &[&at("group/test/*")]),
    ]})
}

#[test]
fn amazons_example_policy_allows_the_listed_actions() {
    use Operation::*;
    use ResourceKind::{Cluster, Group, Topic, TransactionalId};
    let keys = keys(&amazons_example());
    assert!(keys.allows_connect("alice"));
    for (operation, kind, allowed) in [
        (Describe, Cluster, true),
        (Alter, Cluster, true),
        (IdempotentWrite, Cluster, false),
        (ClusterAction, Cluster, false),
        (Create, Topic, true),
        (Write, Topic, true),
        (AlterConfigs, Topic, true),
        (Read, Group, true),
        (Delete, Group, false),
        (Write, TransactionalId, false),
    ] {
        assert_eq!(keys.decide("alice", operation, kind, "x"), IamDecision::Policy(allowed), "{operation:?} {kind:?}");
    }
    assert_eq!(keys.decide("bob", Read, Topic, "x"), IamDecision::NoKey);
}

#[test]
fn arns_of_other_clusters_do_not_match() {
    for (resource, matches) in [
        ("*", true),
        ("arn:aws:kafka:*", true),
        ("arn:aws:kafka:*:*:topic/*/*/orders", true),
        ("arn:aws:kafka:eu-west-1:123456789012:topic/test/9f0c-2/ord*", true),
        ("arn:aws:kafka:eu-west-1:123456789012:topic/test/9f0c-?/order?", true),
        ("arn:aws:kafka:eu-west-1:123456789012:topic/prod/*", false),
        ("arn:aws:kafka:us-east-1:123456789012:topic/*", false),
        ("arn:aws:kafka:eu-west-1:123456789012:group/*", false),
        ("arn:aws:kafka:eu-west-1:123456789012:topic/test/9f0c-2/Orders", false),
        (CLUSTER, false),
    ] {
        let keys = keys(&json!({"Statement": statement("Allow", &["kafka-cluster:readdata"], &[resource])}));
        let decision = keys.decide("alice", Operation::Read, ResourceKind::Topic, "orders");
        assert_eq!(decision, IamDecision::Policy(matches), "{resource}");
        assert!(!keys.allows_connect("alice"));
    }
}

#[test]
fn deny_overrides_allow() {
    let secret = "arn:aws:kafka:*:*:topic/*/*/secret-*";
    let keys = keys(&json!({"Statement": [
        statement("Deny", &["kafka-cluster:*"], &[secret]),
        statement("Allow", &["*", "s3:GetObject"], &["*"]),
    ]}));
    let reads = |topic: &str| keys.decide("alice", Operation::Read, ResourceKind::Topic, topic);
    assert_eq!((reads("orders"), reads("secret-orders")), (IamDecision::Policy(true), IamDecision::Policy(false)));
    let any = |kind| keys.decide_any("alice", Operation::Write, kind, "some");
    assert_eq!(
        (any(ResourceKind::Topic), any(ResourceKind::User)),
        (IamDecision::Policy(true), IamDecision::Policy(false))
    );
}

#[test]
fn policies_override_acls_and_users_without_a_key_are_denied() {
    let text = json!({"ClusterArn": CLUSTER, "AccessKeys": [
        {"UserName": "alice", "AccessKeyId": "1", "SecretAccessKey": "s", "PolicyDocument": amazons_example()},
        {"UserName": "bob", "AccessKeyId": "2", "SecretAccessKey": "s"},
    ]});
    let keys = Arc::new(AccessKeys::read(&text.to_string()).unwrap());
    let acl = |principal: &str, permission| {
        let (kind, pattern, operation) = (ResourceKind::Topic, Pattern::Literal, Operation::Read);
        let (name, principal, host) = ("orders".to_owned(), principal.to_owned(), "*".to_owned());
        Arc::new(Acl { kind, pattern, name, principal, host, operation, permission })
    };
    let strict = Authorizer::acls(AuthorizerConfig::default()).with_access_keys(Some(keys.clone()));
    let open = Authorizer::allow_all().with_access_keys(Some(keys.clone()));
    strict.follow(&[acl("IAM:alice", Permission::Deny), acl("IAM:bob", Permission::Allow)].into_iter().collect());
    let may = |authorizer: &Authorizer, principal: &str, operation, kind| {
        let (principal, host) = (Principal::read(principal), IpAddr::from([127, 0, 0, 1]));
        let subject = Subject { principal: &principal, host, api: "Test" };
        let itself = authorizer.allows(subject, operation, kind, "orders");
        assert_eq!(authorizer.allows_any(subject, operation, kind), itself, "{principal}");
        itself
    };
    let reads =
        |authorizer: &Authorizer, principal: &str| may(authorizer, principal, Operation::Read, ResourceKind::Topic);
    let principal = ["IAM:alice", "IAM:bob", "IAM:eve", "User:alice"];
    assert_eq!(principal.map(|principal| reads(&strict, principal)), [true, true, false, false]);
    assert_eq!(principal.map(|principal| reads(&open, principal)), [true, false, false, true]);
    assert!(!may(&open, "IAM:alice", Operation::Delete, ResourceKind::Group));
    keys.replace("{\"AccessKeys\": []}").unwrap();
    assert_eq!(principal.map(|principal| reads(&open, principal)), [false, false, false, true]);
}

#[test]
fn inactive_keys_are_ignored() {
    let key = |id: &str, status: &str| json!({"UserName": "alice", "AccessKeyId": id, "SecretAccessKey": "s", "Status": status, "CreateDate": "2026-01-01"});
    let read = |keys: &[Value]| AccessKeys::read(&json!({ "AccessKeys": keys }).to_string()).unwrap();
    let both = read(&[key("1", "Inactive"), key("2", "Active")]);
    assert_eq!((both.find("1").0.as_deref(), both.find("2").0.as_deref()), (None, Some("alice")));
    let none = read(&[key("1", "Inactive")]);
    assert_eq!(none.decide("alice", Operation::Read, ResourceKind::Topic, "x"), IamDecision::NoKey);
}

#[test]
fn a_policy_under_users_outlives_each_key() {
    let key = json!({"UserName": "alice", "AccessKeyId": "2", "SecretAccessKey": "s"});
    let user = json!({"UserName": "alice", "PolicyDocument": amazons_example()});
    let reads = |file: Value| {
        AccessKeys::read(&file.to_string()).unwrap().decide("alice", Operation::Read, ResourceKind::Topic, "x")
    };
    assert_eq!(reads(json!({"ClusterArn": CLUSTER, "AccessKeys": [key], "Users": [user]})), IamDecision::Policy(true));
    assert_eq!(reads(json!({"ClusterArn": CLUSTER, "AccessKeys": [], "Users": [user]})), IamDecision::NoKey);
    assert_eq!(reads(json!({"ClusterArn": CLUSTER, "AccessKeys": [key]})), IamDecision::NoPolicy);
    assert_eq!(reads(json!({"AccessKeys": [key]})), IamDecision::Open);
}

#[test]
fn what_cannot_widen_access_does_not_reject_the_file() {
    let conditional = |mut statement: Value| {
        statement["Condition"] = json!({"Bool": {"aws:SecureTransport": "true"}});
        statement
    };
    let keys = keys(&json!({"Statement": [
        statement("Allow", &["kafka-cluster:Connect", "kafka-cluster:ListNodes"], &["*"]),
        conditional(statement("Allow", &["kafka-cluster:ReadData"], &["*"])),
        conditional(statement("Deny", &["s3:*"], &["arn:aws:s3:::${aws:username}"])),
    ]}));
    assert!(keys.allows_connect("alice"));
    assert_eq!(keys.decide("alice", Operation::Read, ResourceKind::Topic, "t"), IamDecision::Policy(false));
}

#[test]
fn invalid_files_are_rejected_without_leaking_secrets() {
    let one = |field: &str, value: Value| {
        let mut file = file(&amazons_example());
        file["AccessKeys"][0][field] = value;
        file.to_string()
    };
    let policy = |field: &str, value: Value| {
        let mut policy = json!({"Statement": [statement("Deny", &["kafka-cluster:*"], &["*"])]});
        policy["Statement"][0][field] = value;
        file(&policy).to_string()
    };
    for (text, part) in [
        ("\"hush\"".to_owned(), "not an object"),
        ("{\"AccessKeys\": [\"hush".to_owned(), "invalid JSON at line 1"),
        ("{\"AccessKeys\": [\"hush\"]}".to_owned(), "AccessKeys[0] is not an object"),
        ("{\"AccessKeys\": {}}".to_owned(), "the file.AccessKeys is not an array"),
        (one("SecretAccessKey", json!(["hush"])), "AccessKeys[0].SecretAccessKey is not a non-empty string"),
        (one("AccessKeyId", json!("a/b")), "must not contain /"),
        (one("Status", json!("hush")), "neither Active"),
        (one("Groups", json!([])), "AccessKeys[0].Groups is not supported"),
        (file(&json!({})).to_string(), "PolicyDocument.Statement is missing"),
        (policy("Condition", json!({})), "Statement[0].Condition is not supported"),
        (policy("NotResource", json!("*")), "NotResource is not supported"),
        (policy("Effect", json!("allow")), "neither Allow nor Deny"),
        (policy("Action", json!("kafka-cluster:ReadDate")), "unknown action kafka-cluster:ReadDate"),
        (policy("Resource", json!("arn:aws:kafka:*:*:topic/*/*/${aws:username}")), "variables are not supported"),
        (policy("Action", json!("WriteData")), "is not of the form service:Action"),
        (policy("Action", json!("kafka-cluster :WriteData")), "is not of the form service:Action"),
        (policy("Resource", json!("topic/payroll")), "neither an ARN nor *"),
        (policy("Resource", json!("arn:aws:kafka:topic/payroll")), "neither an ARN nor *"),
        (policy("Resource", json!([])), "neither a string nor a non-empty array"),
        (file(&amazons_example()).to_string().replace(CLUSTER, "arn:aws:kafka:r:a:cluster/x"), "ClusterArn is not arn"),
        (file(&amazons_example()).to_string().replace("\"ClusterArn\"", "\"Hosts\""), "needs a top-level ClusterArn"),
    ] {
        let message = AccessKeys::read(&text).unwrap_err().to_string();
        assert!(message.contains(part) && !message.contains("hush"), "{message}");
    }
    assert!(!format!("{:?}", keys(&amazons_example())).contains("hush"));
}

proptest! {
    #[test]
    fn arbitrary_text_never_panics(text in ".{0,200}") {
        let _ = AccessKeys::read(&text);
    }
}
