//! Remedies that depend on the subcommand. Kafka's error codes name the kind of resource, but not the denied operation.

use millrace_metadata::ErrorCode;

use crate::error::Error;

const DESCRIBE_CLUSTER: &str = "Describe on the cluster";
const ALTER_CLUSTER: &str = "Alter on the cluster";
const DESCRIBE_SETTINGS: &str = "DescribeConfigs on the cluster";
const ALTER_SETTINGS: &str = "AlterConfigs on the cluster";
const MOVE_PARTITIONS: &str = "Alter on the cluster and Describe on the topic";

/// The ACLs that subcommands need. The first row that names a subcommand, or its group, applies. What follows a
/// semicolon is needed only for some uses.
const NEEDED_ACLS: &[(&[&str], &str)] = &[
    (&["produce"], "Write on the topic"),
    (&["consume"], "Read on the topic; with --group also Read on the group"),
    (&["bench"], "Write and Read on the topic; for a topic of its own also Create and Delete"),
    (&["topic create"], "Create and Describe on the topic"),
    (&["topic alter"], "Describe and AlterConfigs on the topic; to add partitions, Alter"),
    (&["topic copy"], "Read and DescribeConfigs on the source, and Create, Write and Read on the copy"),
    (&["topic trim", "topic delete"], "Delete on the topic"),
    (&["topic"], "Describe and DescribeConfigs on the topic"),
    (&["group reset-offsets"], "Read on the group and Read on the topic"),
    (&["group delete-offsets"], "Delete on the group and Read on the topic"),
    (&["group delete"], "Delete on the group"),
    (&["group"], "Describe on the group and Describe on the topic"),
    (&["txn abort"], "Write on the transactional id; with --producer, Alter on the cluster and Read on the topic"),
    (&["txn"], "Describe on the transactional id; for a partition's producers, Read on the topic"),
    (&["config set", "config unset"], "AlterConfigs on the topic; or on the group or the cluster, for their settings"),
    (&["config"], "DescribeConfigs on the topic; or on the group or the cluster, for their settings"),
    (&["acl list", "acl test", "user list", "operation list", "operation describe"], DESCRIBE_CLUSTER),
    (&["acl", "user", "operation"], ALTER_CLUSTER),
    (&["configuration apply", "configuration rollback"], "Alter and DescribeConfigs on the cluster"),
    (&["configuration history"], "Describe and DescribeConfigs on the cluster"),
    (&["quota list", "configuration list", "configuration describe", "configuration diff"], DESCRIBE_SETTINGS),
    (&["quota", "configuration"], ALTER_SETTINGS),
    (&["broker maintenance"], "AlterConfigs and Describe on the cluster and Describe and DescribeConfigs on the topic"),
    (&["broker drain", "broker remove", "cluster upgrade", "cluster downgrade"], ALTER_CLUSTER),
    (&["cluster add-controller", "cluster remove-controller", "backup take-over"], ALTER_CLUSTER),
    (&["broker describe", "doctor"], "Describe and DescribeConfigs on the cluster"),
    (&["rebalance plan", "rebalance status", "reassign status"], "Describe on the cluster and Describe on the topic"),
    (&["rebalance cancel"], "Alter and AlterConfigs on the cluster and AlterConfigs on the topic"),
    (&["broker undrain", "leader", "reassign", "rebalance"], MOVE_PARTITIONS),
    (&["broker", "cluster"], DESCRIBE_CLUSTER),
    (&["backup"], "ClusterAction on the cluster"),
];

/// A better remedy than the error's own, if there is one. `subcommand` is a path such as `topic delete`.
pub fn remedy(subcommand: &str, target_topic: Option<&str>, error: &Error) -> Option<String> {
    let Error::Refused { code, .. } = error else { return None };
    match code {
        ErrorCode::UnknownTopicOrPartition => {
            let topic = target_topic?;
            Some(format!("Create it with `millrace topic create {topic}`. {}", error.remedy()))
        }
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            let acls = needed_acls(subcommand)?;
            Some(format!("`millrace {subcommand}` needs {acls}. An administrator grants that with `millrace acl add`."))
        }
        _ => None,
    }
}

fn needed_acls(subcommand: &str) -> Option<&'static str> {
    let is_named =
        |name: &&str| subcommand.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    NEEDED_ACLS.iter().find(|(names, _)| names.iter().any(is_named)).map(|(_, acls)| *acls)
}
