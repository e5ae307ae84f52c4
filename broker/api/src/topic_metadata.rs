//! Topic metadata as seen from one listener: leaders, offline replicas and errors.

use millrace_metadata::error::ErrorCode;
use millrace_metadata::ids::{DirId, NodeId};
use millrace_metadata::image::{BrokerImage, Image, PartitionImage};
use millrace_metadata::names::validate_topic_name;
use millrace_metadata::record::Nodes;

/// The error for a missing topic, which depends on whether its name is valid.
pub fn missing_topic_error(name: &str) -> ErrorCode {
    match validate_topic_name(name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    }
}

/// Looks up brokers for one listener. Metadata does so for every replica of every partition.
pub struct ListenerView<'a> {
    image: &'a Image,
    listener: &'a str,
}

#[doc(hidden)]
pub use crate::compat::in_topic_metadata::*;

/// Whether a response can name a partition's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leader {
    Known(NodeId),
    /// There is no leader, or it is not a registered broker.
    Missing,
    /// The leader is registered but lacks the client's listener.
    NoListener,
}

impl<'a> ListenerView<'a> {
    pub fn new(image: &'a Image, listener: &'a str) -> Self {
        Self { image, listener }
    }

    pub fn leader(&self, partition: &PartitionImage) -> Leader {
        match self.image.broker(partition.leader) {
            None => Leader::Missing,
            Some(broker) if broker.endpoint(self.listener).is_some() => Leader::Known(broker.id),
            Some(_) => Leader::NoListener,
        }
    }

    /// Replicas whose broker is unregistered, fenced or without the listener, or whose log directory is offline.
    pub fn offline_replicas(&self, partition: &PartitionImage) -> Nodes {
        let mut offline = Nodes::new();
        for (index, id) in partition.replicas.iter().enumerate() {
            let dir = partition.dirs.get(index).copied().unwrap_or(DirId::UNASSIGNED);
            if !self.image.broker(*id).is_some_and(|broker| self.serves(broker) && has_dir(broker, dir)) {
                offline.push(*id);
            }
        }
        offline
    }

    /// Keeps the nodes that are unfenced and have the listener, as Metadata v0 does.
    pub fn alive(&self, nodes: &Nodes) -> Nodes {
        nodes.iter().copied().filter(|id| self.image.broker(*id).is_some_and(|b| self.serves(b))).collect()
    }

    fn serves(&self, broker: &BrokerImage) -> bool {
        !broker.fenced && broker.endpoint(self.listener).is_some()
    }
}

/// A replica without an assigned directory counts as online (`BrokerRegistration.hasOnlineDir`).
fn has_dir(broker: &BrokerImage, dir: DirId) -> bool {
    dir != DirId::LOST && (dir == DirId::UNASSIGNED || broker.dirs.is_empty() || broker.dirs.contains(&dir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_metadata::record::{BrokerRegistration, Endpoint, Record};
    use millrace_metadata::{IncarnationId, TopicId};

    const DIR: DirId = DirId([7; 16]);

    fn register(id: NodeId, listener: &str, fenced: bool) -> Record {
        let endpoint = Endpoint { listener: listener.to_owned(), host: "h".to_owned(), port: 1, security_protocol: 0 };
        let registration = BrokerRegistration {
            id,
            incarnation: IncarnationId([1; 16]),
            endpoints: vec![endpoint],
            rack: None,
            dirs: vec![DIR],
            features: Vec::new(),
        };
        Record::RegisterBroker {
            registration: registration.into(),
            epoch: 1,
            fenced,
            in_controlled_shutdown: false,
            index: 1,
            shutdown_at: 0,
        }
    }

    fn image() -> Image {
        let mut image = Image::default();
        for record in [
            register(1, "PLAINTEXT", false),
            register(2, "OTHER", false),
            register(3, "PLAINTEXT", true),
            Record::Topic { name: "t".to_owned(), id: TopicId([1; 16]) },
        ] {
            image.apply(&record);
        }
        image
    }

    fn partition(leader: NodeId, replicas: &[NodeId], dir: DirId) -> PartitionImage {
        let mut partition = PartitionImage::new(replicas, &vec![dir; replicas.len()]);
        partition.leader = leader;
        partition
    }

    #[test]
    fn leader_is_known_only_if_it_has_the_listener() {
        let image = image();
        let view = ListenerView::new(&image, "PLAINTEXT");
        let leader = |id| view.leader(&partition(id, &[1, 2, 3], DIR));
        assert_eq!(leader(1), Leader::Known(1));
        assert_eq!(leader(2), Leader::NoListener);
        assert_eq!(leader(4), Leader::Missing);
        assert_eq!(leader(-1), Leader::Missing);
    }

    #[test]
    fn unreachable_replicas_and_lost_directories_are_offline() {
        let image = image();
        let view = ListenerView::new(&image, "PLAINTEXT");
        let offline = |dir| view.offline_replicas(&partition(1, &[1, 2, 3, 4], dir)).to_vec();
        assert_eq!(offline(DIR), [2, 3, 4]);
        assert_eq!(offline(DirId::UNASSIGNED), [2, 3, 4]);
        assert_eq!(offline(DirId::LOST), [1, 2, 3, 4]);
        assert_eq!(view.alive(&Nodes::from_slice(&[3, 1, 9])).to_vec(), [1]);
    }

    #[test]
    fn invalid_and_unknown_topic_names_get_different_errors() {
        assert_eq!(missing_topic_error("t"), ErrorCode::UnknownTopicOrPartition);
        assert_eq!(missing_topic_error("a b"), ErrorCode::InvalidTopicException);
    }
}
