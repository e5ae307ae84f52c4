//! A damaged store at startup: whether other brokers can replace it, and what the operator can do if not.
//! `docs/recovery.md` describes the behaviour.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_config::BrokerConfig;
use millrace_controller::ControllerLink;
use millrace_core::storage::layout;
use millrace_metadata::{Command, DirId, Image, NodeId, PartitionImage};
use millrace_replica::DirSetup;

use super::StartError;
use super::identity::{self, DataDir};

const RETRY_PAUSE: Duration = Duration::from_millis(20);
const LOG_EVERY: Duration = Duration::from_secs(5);
const MAX_NAMED_PARTITIONS: usize = 10;

/// An image that has everything the active controller had committed when this was called.
pub async fn current_image(controller: &ControllerLink) -> Arc<Image> {
    let mut logged = Instant::now();
    while let Err(error) = controller.submit(Command::BARRIER).await {
        if logged.elapsed() > LOG_EVERY {
            logged = Instant::now();
            tracing::info!("waiting for the controllers to register this broker: {}", error.message);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    controller.images().borrow().clone()
}

/// The partitions that `node` keeps outside its `intact` directories, and of which no other replica is known to have
/// every committed record.
pub fn partitions_at_risk(image: &Image, node: NodeId, intact: &[DirId]) -> Vec<String> {
    let at_risk = |partition: &PartitionImage| {
        partition.dir_of(node).is_some_and(|dir| !intact.contains(&dir)) && !partition.is_complete_without(node)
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

/// The directories that have unreplicated partitions and are missing, as when a disk is not mounted. They count as
/// offline, because those partitions would otherwise start again empty. Their other replicas are copied again.
pub fn missing_dirs(image: &Image, config: &BrokerConfig, present: &[DataDir]) -> Vec<DirSetup> {
    let former = present.iter().flat_map(|dir| layout::former_ids(&dir.config_dir.path));
    let accepted: Vec<String> = former.chain(config.accepted_lost_dirs.iter().cloned()).collect();
    let is_missing = |id: &DirId| {
        ![DirId::UNASSIGNED, DirId::LOST].contains(id)
            && present.iter().all(|dir| dir.id != *id)
            && !accepted.contains(&id.to_string())
    };
    let mut missing = BTreeMap::<DirId, Vec<String>>::new();

    for topic in image.topics() {
        for (index, partition) in
            topic.partitions.iter().enumerate().filter(|(_, one)| is_only_copy(one, config.node_id))
        {
            if let Some(id) = partition.dir_of(config.node_id).filter(is_missing) {
                missing.entry(id).or_default().push(format!("{}-{index}", topic.name));
            }
        }
    }

    let offline = |(id, partitions): (DirId, Vec<String>)| {
        let what = format!(
            "the directory with the only replica of {} is missing. Mount it and list it in log.dirs, or restore a backup. To continue without those records, start once with accept.lost.log.dirs={id}; see docs/disks.md",
            abbreviate(&partitions)
        );
        DirSetup::missing(id, what)
    };
    missing.into_iter().map(offline).collect()
}

/// Whether `node` is in the ISR or ELR of a replicated partition whose log may be in one of the `missing` directories.
pub fn is_eligible_in(missing: &[DirSetup], image: &Image, node: NodeId) -> bool {
    let may_be_missing = |id: DirId| missing.iter().any(|dir| id == dir.id || id == DirId::UNASSIGNED);
    let partitions = image.topics().flat_map(|topic| topic.partitions.iter());
    partitions
        .filter(|partition| !is_only_copy(partition, node) && partition.dir_of(node).is_some_and(may_be_missing))
        .any(|partition| partition.isr.contains(&node) || partition.elr.contains(&node))
}

/// A replica that a reassignment is still adding does not count.
fn is_only_copy(partition: &PartitionImage, node: NodeId) -> bool {
    let mut others = partition.replicas.iter().filter(|id| **id != node);
    others.all(|id| partition.adding.contains(id)) && !partition.is_complete_without(node)
}

fn abbreviate(partitions: &[String]) -> String {
    let named = partitions[..partitions.len().min(MAX_NAMED_PARTITIONS)].join(", ");
    match partitions.len().saturating_sub(MAX_NAMED_PARTITIONS) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// `repair_flags` follow the `millrace storage repair` command.
pub fn remedy(dir: &DataDir, at_risk: &[String], repair_flags: &str) -> String {
    let named = abbreviate(at_risk);
    let dir = dir.config_dir.path.display();
    format!(
        "No other broker is known to have all records of {named}, so the data is left unchanged. `millrace storage verify {dir}` lists the lost offsets. Restore a backup, or run `millrace leader elect TOPIC --unclean` if a topic has other replicas. As a last resort, `millrace storage repair {dir}{repair_flags}` continues without the lost records; see docs/recovery.md"
    )
}

/// Gives the directory a new id and renames its store. Returns the store's new path, unless it is missing.
///
/// The controller treats a new id as a replaced disk: its replicas leave the ISR and ELR, and are not elected as last
/// known leaders while other replicas exist.
pub fn set_aside(dir: &mut DataDir, cluster_id: &str, node: NodeId) -> Result<Option<PathBuf>, StartError> {
    // The id comes first: no empty store may ever exist under the old one.
    dir.id = DirId::from_random(rand::random());
    identity::format(&dir.config_dir, cluster_id, node, dir.id)?;
    layout::set_store_aside(&dir.config_dir.path)
        .map_err(|error| StartError::path(&dir.config_dir.path, format!("failed to rename the damaged store: {error}")))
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
