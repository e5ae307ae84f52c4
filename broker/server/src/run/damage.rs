//! A damaged store at startup: whether other brokers can replace it, and what the operator can do if not.
//! `docs/recovery.md` describes the behaviour.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use millrace_controller::ControllerLink;
use millrace_metadata::{Command, DirId, Image, NodeId, PartitionImage};

use super::StartError;
use super::identity::{self, DataDir};

/// Subdirectory of a data directory that holds its logs.
pub const STORE: &str = "store";
/// The operator creates this file in a data directory to start with what is readable.
const ACCEPT_LOSS: &str = "accept-data-loss";
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const MAX_NAMED_PARTITIONS: usize = 10;

pub fn loss_is_accepted(dir: &DataDir) -> bool {
    dir.place.path.join(ACCEPT_LOSS).exists()
}

/// The acceptance holds for one start. Call this after the broker has registered as unclean.
pub fn withdraw_acceptance(dir: &DataDir) -> Result<(), StartError> {
    let path = dir.place.path.join(ACCEPT_LOSS);
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StartError::path(&path, format!("failed to remove the file: {error}")))
        }
        _ => Ok(()),
    }
}

/// An image that has everything the active controller had committed when this was called.
pub async fn current_image(controller: &ControllerLink) -> Arc<Image> {
    // The command changes nothing; its response waits for the local image.
    while let Err(error) = controller.submit(Command::CreateTopics { topics: Vec::new(), validate_only: true }).await {
        tracing::info!("a data directory is damaged; waiting for an active controller: {}", error.message);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    controller.images().borrow().clone()
}

/// The partitions that `node` keeps outside its `intact` directories, and of which no other replica is known to have
/// every committed record.
pub fn partitions_at_risk(image: &Image, node: NodeId, intact: &[DirId]) -> Vec<String> {
    let at_risk = |partition: &PartitionImage| {
        partition.dir_of(node).is_some_and(|dir| !intact.contains(&dir))
            && partition.isr.iter().chain(&partition.elr).all(|replica| *replica == node)
    };
    let mut names = Vec::new();
    for topic in image.topics() {
        let partitions = topic.partitions.iter().enumerate().filter(|(_, partition)| at_risk(partition));
        names.extend(partitions.map(|(index, _)| format!("{}-{index}", topic.name)));
    }
    // Internal topics last.
    names.sort_by_key(|name| name.starts_with("__"));
    names
}

pub fn remedy(dir: &DataDir, at_risk: &[String]) -> String {
    let mut named = at_risk[..at_risk.len().min(MAX_NAMED_PARTITIONS)].join(", ");
    if at_risk.len() > MAX_NAMED_PARTITIONS {
        named += &format!(" and {} more", at_risk.len() - MAX_NAMED_PARTITIONS);
    }
    let last_resort = match loss_is_accepted(dir) {
        false => format!(
            "create the file {} to continue without the lost records",
            dir.place.path.join(ACCEPT_LOSS).display()
        ),
        true => {
            format!("{ACCEPT_LOSS} cannot repair this damage: move {STORE} elsewhere to start with empty partitions")
        }
    };
    format!(
        "No other broker is known to have all records of {named}, so the data is left unchanged. Restore it from a backup, or run `millrace leader elect TOPIC --unclean` if a topic has other replicas. As a last resort, {last_resort}; see docs/recovery.md"
    )
}

/// Gives the directory a new id. The controller then treats it as a replaced disk: its replicas leave the ISR and ELR,
/// and are not elected as last known leaders while other replicas exist.
pub fn replace_id(dir: &mut DataDir, cluster_id: &str, node: NodeId) -> Result<(), StartError> {
    dir.id = DirId::from_random(rand::random());
    identity::format(&dir.place, cluster_id, node, dir.id)
}

/// Replaces the directory's id and renames its store. Returns the store's new path, unless it is missing.
pub fn set_aside(dir: &mut DataDir, cluster_id: &str, node: NodeId) -> Result<Option<PathBuf>, StartError> {
    // The id comes first: no empty store may ever exist under the old one.
    replace_id(dir, cluster_id, node)?;
    let store = dir.place.path.join(STORE);
    if !store.exists() {
        return Ok(None);
    }
    let mut candidates = (1..).map(|number: u32| store.with_extension(format!("damaged-{number}")));
    let kept = candidates.find(|path| !path.exists()).unwrap_or_default();
    std::fs::rename(&store, &kept)
        .map_err(|error| StartError::path(&store, format!("failed to rename the damaged store: {error}")))?;
    Ok(Some(kept))
}

#[cfg(test)]
mod tests {
    use millrace_metadata::{Record, TopicId};

    use super::*;

    #[test]
    fn a_partition_is_at_risk_without_another_replica_in_the_isr_or_elr() {
        let (damaged, intact) = (DirId([7; 16]), DirId([8; 16]));
        let (topic, mut image) = (TopicId([1; 16]), Image::at(1, 1));
        image.apply(&Record::Topic { name: "t".to_owned(), id: topic });
        type Nodes = &'static [NodeId];
        let cases: [(Nodes, DirId, Nodes, Nodes); 8] = [
            (&[1], damaged, &[1], &[]),
            (&[1, 2], damaged, &[1], &[]),
            (&[1, 2], damaged, &[], &[]),
            (&[1], DirId::UNASSIGNED, &[1], &[]),
            (&[1], intact, &[1], &[]),
            (&[1, 2], damaged, &[1, 2], &[]),
            (&[1, 2], damaged, &[1], &[2]),
            (&[2], damaged, &[], &[]),
        ];
        for (index, (replicas, dir, isr, elr)) in (0..).zip(cases) {
            let partition = PartitionImage::new(replicas, &vec![dir; replicas.len()]);
            let partition = Box::new(PartitionImage { isr: isr.into(), elr: elr.into(), ..partition });
            image.apply(&Record::Partition { topic, index, partition });
        }
        assert_eq!(partitions_at_risk(&image, 1, &[intact]), ["t-0", "t-1", "t-2", "t-3"]);
    }
}
