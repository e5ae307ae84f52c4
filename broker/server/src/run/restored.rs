//! The metadata that `millrace backup restore` leaves in a node's directory, and the check that the active controller
//! was restored from it too.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use millrace_config::BrokerConfig;
use millrace_controller::import_metadata;
use millrace_core::storage::layout::RESTORED_METADATA;
use millrace_metadata::{Image, NodeId, Record};
use millrace_store::Registration;

use super::StartError;

/// Reads the file from any directory, because the command does not know which one holds the metadata log.
///
/// # Errors
/// The file exists, and is unreadable. That must not pass for a new, empty cluster.
pub fn read(config: &BrokerConfig) -> Result<Option<Vec<u8>>, StartError> {
    let data_dirs = config.log_dirs.iter().filter(|_| config.roles.broker);
    for dir in std::iter::once(&config.metadata_dir).chain(data_dirs) {
        let path = dir.join(RESTORED_METADATA);
        let error = match std::fs::read(&path) {
            Ok(bytes) => return Ok(Some(bytes)),
            Err(error) => error,
        };

        if path.symlink_metadata().is_ok() {
            let remedy = match error.kind() {
                ErrorKind::PermissionDenied | ErrorKind::NotFound => {
                    "make the user that runs the node the owner of the restored files"
                }
                _ => "empty the node's directories and restore it again",
            };
            return Err(StartError::path(&path, format!("cannot be read ({error}); {remedy}")));
        }
    }
    Ok(None)
}

/// Fails if this node was just restored, and the active controller was restored from another backup or from none.
pub fn check_controller(config: &BrokerConfig, image: &Image) -> Result<(), StartError> {
    let Some(bytes) = read(config)? else { return Ok(()) };
    let refuse = |why: &str| {
        let remedy =
            "Stop all nodes, empty their directories and restore each from the same backup, including every controller";
        Err(StartError::path(&config.metadata_dir, format!("{why}. {remedy}")))
    };

    let records = match import_metadata(&bytes) {
        Ok(records) => records,
        Err(error) => return refuse(&error.to_string()),
    };
    if config.roles.broker && has_other_backup(image, config.node_id, &records) {
        return refuse("it was restored from another backup than the active controller");
    }
    match missing_content(image, &records) {
        Some(kind) => refuse(&format!("it was restored, but the active controller knows none of the restored {kind}")),
        None => Ok(()),
    }
}

fn has_other_backup(image: &Image, node: NodeId, restored: &[Record]) -> bool {
    let Some(broker) = image.broker(node) else { return false };
    let differs = |record: &Record| match record {
        Record::RegisterBroker { registration, .. } => registration.incarnation != broker.incarnation,
        _ => false,
    };

    Registration::short_id(broker.incarnation.0) == Registration::RESTORED.incarnation && restored.iter().any(differs)
}

/// What shows that a controller which was not restored has begun an empty cluster with the same id.
fn missing_content(image: &Image, restored: &[Record]) -> Option<&'static str> {
    let mut topics = BTreeSet::new();
    let mut missing = lacks_all_settings(image, restored).then_some("settings");
    for record in restored {
        match record {
            Record::Topic { id, .. } => drop(topics.insert(*id)),
            Record::Acl(_) if image.acls().is_empty() => missing = Some("ACLs"),
            Record::ScramUser(_) if image.scram().is_empty() => missing = Some("users"),
            Record::ClientQuota(_) if image.quotas().is_empty() => missing = Some("quotas"),
            _ => {}
        }
    }

    // Topics are the better proof, because the metadata remembers their deletion.
    if topics.is_empty() {
        return missing;
    }
    let has_topic = topics.iter().any(|id| image.topic_by_id(id).is_some());
    let had_topic = image.deleted_topics().any(|id| topics.contains(id));
    (!has_topic && !had_topic).then_some("topics")
}

fn lacks_all_settings(image: &Image, restored: &[Record]) -> bool {
    let mut lacks_any = false;
    for record in restored {
        let Record::Config(setting) = record else { continue };
        // A new cluster stores this one too.
        if setting.key == "min.insync.replicas" {
            continue;
        }

        if image.config(&setting.resource).is_some_and(|known| known.contains_key(&setting.key)) {
            return false;
        }
        lacks_any = true;
    }
    lacks_any
}
