//! Access key files, and policies from Amazon's guide.

use std::net::IpAddr;
use std::sync::Arc;

use millrace_metadata::acl::{Acl, Operation, Pattern, Permission, ResourceKind};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::{Authorizer, Policy as Access, Principal, Subject};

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
fn amazons_example_allows_what_it_says() {
    use Operation::*;
    use ResourceKind::{Cluster, Group, Topic, TransactionalId};
    let keys = keys(&amazons_example());
    assert!(keys.lets_in("alice"));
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
        assert_eq!(keys.decide("alice", operation, kind, "x"), Ruling::Policy(allowed), "{operation:?} {kind:?}");
    }
    assert_eq!(keys.decide("bob", Read, Topic, "x"), Ruling::Gone);
}

#[test]
fn names_of_other_clusters_mean_nothing_here() {
    for (resource, fits) in [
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
        let ruling = keys.decide("alice", Operation::Read, ResourceKind::Topic, "orders");
        assert_eq!(ruling, Ruling::Policy(fits), "{resource}");
        assert!(!keys.lets_in("alice"));
    }
}

#[test]
fn a_denial_stands_over_all_that_allows() {
    let secret = "arn:aws:kafka:*:*:topic/*/*/secret-*";
    let keys = keys(&json!({"Statement": [
        statement("Deny", &["kafka-cluster:*"], &[secret]),
        statement("Allow", &["*", "s3:GetObject"], &["*"]),
    ]}));
    let reads = |topic: &str| keys.decide("alice", Operation::Read, ResourceKind::Topic, topic);
    assert_eq!((reads("orders"), reads("secret-orders")), (Ruling::Policy(true), Ruling::Policy(false)));
    let any = |kind| keys.decide_any("alice", Operation::Write, kind, "some");
    assert_eq!((any(ResourceKind::Topic), any(ResourceKind::User)), (Ruling::Policy(true), Ruling::Policy(false)));
}

#[test]
fn policies_stand_over_access_rules_and_who_has_no_key_may_nothing() {
    let text = json!({"ClusterArn": CLUSTER, "AccessKeys": [
        {"UserName": "alice", "AccessKeyId": "1", "SecretAccessKey": "s", "PolicyDocument": amazons_example()},
        {"UserName": "bob", "AccessKeyId": "2", "SecretAccessKey": "s"},
    ]});
    let keys = Arc::new(AccessKeys::read(&text.to_string()).unwrap());
    let rule = |who: &str, permission| {
        let (kind, pattern, operation) = (ResourceKind::Topic, Pattern::Literal, Operation::Read);
        let (name, principal, host) = ("orders".to_owned(), who.to_owned(), "*".to_owned());
        Arc::new(Acl { kind, pattern, name, principal, host, operation, permission })
    };
    let strict = Authorizer::acls(Access::default()).with_access_keys(Some(keys.clone()));
    let open = Authorizer::allow_all().with_access_keys(Some(keys.clone()));
    strict.follow(&[rule("IAM:alice", Permission::Deny), rule("IAM:bob", Permission::Allow)]);
    let may = |authorizer: &Authorizer, who: &str, operation, kind| {
        let (principal, host) = (Principal::read(who), IpAddr::from([127, 0, 0, 1]));
        let subject = Subject { principal: &principal, host, api: "Test" };
        let itself = authorizer.allows(subject, operation, kind, "orders");
        assert_eq!(authorizer.allows_any(subject, operation, kind), itself, "{who}");
        itself
    };
    let reads = |authorizer: &Authorizer, who: &str| may(authorizer, who, Operation::Read, ResourceKind::Topic);
    let who = ["IAM:alice", "IAM:bob", "IAM:eve", "User:alice"];
    assert_eq!(who.map(|who| reads(&strict, who)), [true, true, false, false]);
    assert_eq!(who.map(|who| reads(&open, who)), [true, false, false, true]);
    assert!(!may(&open, "IAM:alice", Operation::Delete, ResourceKind::Group));
    keys.replace("{\"AccessKeys\": []}").unwrap();
    assert_eq!(who.map(|who| reads(&open, who)), [false, false, false, true]);
}

#[test]
fn keys_can_replace_each_other() {
    let key = |id: &str, status: &str| json!({"UserName": "alice", "AccessKeyId": id, "SecretAccessKey": "s", "Status": status, "CreateDate": "2026-01-01"});
    let read = |keys: &[Value]| AccessKeys::read(&json!({ "AccessKeys": keys }).to_string()).unwrap();
    let both = read(&[key("1", "Inactive"), key("2", "Active")]);
    assert_eq!((both.find("1").0.as_deref(), both.find("2").0.as_deref()), (None, Some("alice")));
    let none = read(&[key("1", "Inactive")]);
    assert_eq!(none.decide("alice", Operation::Read, ResourceKind::Topic, "x"), Ruling::Gone);
}

#[test]
fn a_policy_under_users_outlives_each_key() {
    let key = json!({"UserName": "alice", "AccessKeyId": "2", "SecretAccessKey": "s"});
    let user = json!({"UserName": "alice", "PolicyDocument": amazons_example()});
    let reads = |file: Value| {
        AccessKeys::read(&file.to_string()).unwrap().decide("alice", Operation::Read, ResourceKind::Topic, "x")
    };
    assert_eq!(reads(json!({"ClusterArn": CLUSTER, "AccessKeys": [key], "Users": [user]})), Ruling::Policy(true));
    assert_eq!(reads(json!({"ClusterArn": CLUSTER, "AccessKeys": [], "Users": [user]})), Ruling::Gone);
    assert_eq!(reads(json!({"ClusterArn": CLUSTER, "AccessKeys": [key]})), Ruling::NoPolicy);
    assert_eq!(reads(json!({"AccessKeys": [key]})), Ruling::Open);
}

#[test]
fn what_would_not_be_honoured_is_refused_and_no_secret_told() {
    let one = |field: &str, value: Value| {
        let mut file = file(&amazons_example());
        file["AccessKeys"][0][field] = value;
        file.to_string()
    };
    let policy = |field: &str, value: Value| {
        let mut policy = json!({"Statement": [statement("Allow", &["kafka-cluster:*"], &["*"])]});
        policy["Statement"][0][field] = value;
        file(&policy).to_string()
    };
    for (text, part) in [
        ("\"hush\"".to_owned(), "no object"),
        ("{\"AccessKeys\": [\"hush".to_owned(), "no JSON from line 1"),
        ("{\"AccessKeys\": [\"hush\"]}".to_owned(), "AccessKeys[0] is no object"),
        ("{\"AccessKeys\": {}}".to_owned(), "the file.AccessKeys is no list"),
        (one("SecretAccessKey", json!(["hush"])), "AccessKeys[0].SecretAccessKey is no text"),
        (one("AccessKeyId", json!("a/b")), "has a / in it"),
        (one("Status", json!("hush")), "neither Active"),
        (one("Groups", json!([])), "AccessKeys[0].Groups is not available"),
        (file(&json!({})).to_string(), "PolicyDocument.Statement is missing"),
        (policy("Condition", json!({})), "Statement[0].Condition is not available"),
        (policy("NotResource", json!("*")), "NotResource is not available"),
        (policy("Effect", json!("allow")), "neither Allow nor Deny"),
        (policy("Action", json!("kafka-cluster:ReadDate")), "there is no kafka-cluster:ReadDate"),
        (policy("Resource", json!("arn:aws:kafka:*:*:topic/*/*/${aws:username}")), "variables are not available"),
        (policy("Action", json!("WriteData")), "is not of the form service:Action"),
        (policy("Action", json!("kafka-cluster :WriteData")), "is not of the form service:Action"),
        (policy("Resource", json!("topic/payroll")), "neither an ARN nor *"),
        (policy("Resource", json!("arn:aws:kafka:topic/payroll")), "neither an ARN nor *"),
        (policy("Resource", json!([])), "neither a text nor a list"),
        (file(&amazons_example()).to_string().replace(CLUSTER, "arn:aws:kafka:r:a:cluster/x"), "ClusterArn is not arn"),
        (file(&amazons_example()).to_string().replace("\"ClusterArn\"", "\"Hosts\""), "needs ClusterArn"),
    ] {
        let why = AccessKeys::read(&text).unwrap_err().to_string();
        assert!(why.contains(part) && !why.contains("hush"), "{why}");
    }
    assert!(!format!("{:?}", keys(&amazons_example())).contains("hush"));
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in ".{0,200}") {
        let _ = AccessKeys::read(&text);
    }
}
