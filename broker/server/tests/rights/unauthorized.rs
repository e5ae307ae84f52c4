//! Callers without rights: anonymous, without ACLs or a policy, denied, and of another cluster. Each calls on both
//! listeners, and also with the client id of the AWS front end.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use millrace_api::table::row;
use millrace_core::Broker;
use millrace_metadata::AclSet;
use millrace_metadata::acl::{Acl, CLUSTER_NAME, Operation, Permission, ResourceKind, WILDCARD};
use millrace_metadata::error::ErrorCode;
use millrace_security::Principal;
use millrace_wire::messages::{ApiKey, MetadataRequest};
use serde_json::{Value, json};

use super::cases::{Case, Denial, Grant, TOPIC, cluster};
use super::{AclDefault, CLIENT_LISTENER, Client, DENIED, INTER_BROKER_LISTENER, acl, errors, is_denied};

const ARN_PREFIX: &str = "arn:aws:kafka:eu-west-1:123456789012";

/// The resources that have ACLs.
#[derive(Debug, Clone, Copy)]
enum Coverage {
    Nothing,
    AllButCluster,
    Everything,
}

impl Coverage {
    fn includes(self, kind: ResourceKind) -> bool {
        match self {
            Coverage::Nothing => false,
            Coverage::AllButCluster => kind != ResourceKind::Cluster,
            Coverage::Everything => true,
        }
    }

    /// `User:denied` has an Allow and a Deny on each covered resource.
    fn acls(self) -> AclSet {
        let mut acls = Vec::new();
        for &kind in ResourceKind::ALL.iter().filter(|kind| self.includes(**kind)) {
            let name = if kind == ResourceKind::Cluster { CLUSTER_NAME } else { WILDCARD };
            let allow = acl("denied", Grant(Operation::All, kind, name));
            acls.push(Arc::new(Acl { permission: Permission::Deny, ..Acl::clone(&allow) }));
            acls.push(allow);
        }
        AclSet::from_iter(acls)
    }
}

#[derive(Debug)]
struct Caller {
    principal: Principal,
    listener: &'static str,
    client_id: &'static str,
}

impl Caller {
    fn all() -> Vec<Caller> {
        let principals = [
            Principal::anonymous(),
            Principal::user("no-acls"),
            Principal::user("denied"),
            Principal::iam("no-policy"),
            Principal::iam("denied"),
            Principal::iam("foreign"),
        ];

        let mut callers = Vec::new();
        for principal in principals {
            for listener in [CLIENT_LISTENER, INTER_BROKER_LISTENER] {
                for client_id in ["application", "__aws"] {
                    callers.push(Caller { principal: principal.clone(), listener, client_id });
                }
            }
        }
        callers
    }

    fn connect(&self, broker: &Arc<Broker>) -> Client {
        let client = Client::connect_to(broker, self.listener, Some(self.principal.clone()));
        Client { client_id: self.client_id, ..client }
    }

    fn open_default_grants(&self, Grant(operation, kind, _): Grant, coverage: Coverage) -> bool {
        let is_for_nodes_only = operation == Operation::ClusterAction && self.listener != INTER_BROKER_LISTENER;
        self.principal.as_iam().is_none() && !coverage.includes(kind) && !is_for_nodes_only
    }

    fn open_default_allows(&self, case: &Case, coverage: Coverage) -> bool {
        let is_granted = |grant: &Grant| self.open_default_grants(*grant, coverage);
        // As in Kafka, Delete on the cluster covers every ordinary topic.
        let deletes_any_topic = case.key == ApiKey::DeleteTopics as i16 && is_granted(&cluster(Operation::Delete));

        case.needs.iter().all(is_granted) || case.alternatives.iter().any(is_granted) || deletes_any_topic
    }
}

/// A statement for every action on a cluster and its resources.
fn statement(effect: &str, cluster: &str) -> Value {
    let resources =
        ["cluster", "topic", "group", "transactional-id"].map(|kind| format!("{ARN_PREFIX}:{kind}/{cluster}/*"));
    json!({"Effect": effect, "Action": "kafka-cluster:*", "Resource": resources})
}

/// Writes the access keys of the cluster `production`, and returns the path.
pub fn write_key_file(dir: &Path) -> PathBuf {
    let key = |name: &str| json!({"UserName": name, "AccessKeyId": name, "SecretAccessKey": name});
    let user =
        |name: &str, statements: &[Value]| json!({"UserName": name, "PolicyDocument": {"Statement": statements}});
    let keys = ["permitted", "no-policy", "denied", "foreign"].map(key);
    let users = [
        user("permitted", &[statement("Allow", "production")]),
        user("denied", &[statement("Allow", "production"), statement("Deny", "production")]),
        user("foreign", &[statement("Allow", "staging")]),
    ];
    let arn = format!("{ARN_PREFIX}:cluster/production/1");

    let path = dir.join("keys.json");
    fs::write(&path, json!({"ClusterArn": arn, "AccessKeys": keys, "Users": users}).to_string()).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path
}

/// The foreign user's policy grants access once it names this cluster.
pub async fn assert_policies_apply(broker: &Arc<Broker>) {
    let client = Client::connect_to(broker, CLIENT_LISTENER, Some(Principal::iam("permitted")));
    let response = client.call(9, &MetadataRequest::default().with_topics(None)).await;
    assert!(response.contains(TOPIC), "{response}");
}

fn is_refused(response: &str, denial: Denial) -> bool {
    let codes = errors(response);
    // Some principals may not use tokens at all, which is checked before the ACLs.
    let may_not_use_tokens = codes.contains(&ErrorCode::DelegationTokenRequestNotAllowed.code());

    is_denied(response, denial) || DENIED.iter().any(|code| codes.contains(code)) || may_not_use_tokens
}

/// Sends the request as each caller that must be denied, and returns the failures.
pub(super) async fn try_case(broker: &Arc<Broker>, case: &Case, default: AclDefault) -> Vec<String> {
    let Some(denial) = case.denial else { return Vec::new() };
    let api = row(case.key).unwrap().name;

    let mut failures = Vec::new();
    for coverage in [Coverage::Nothing, Coverage::AllButCluster, Coverage::Everything] {
        broker.security.authorizer.follow(&coverage.acls());

        for caller in Caller::all() {
            if default == AclDefault::Open && caller.open_default_allows(case, coverage) {
                continue;
            }

            let response = (case.call)(caller.connect(broker)).await;
            if !is_refused(&response, denial) {
                failures.push(format!("{api} is allowed for {caller:?} with ACLs on {coverage:?}: {response}"));
            }
        }
    }
    failures
}
