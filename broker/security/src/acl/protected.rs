//! Topics and groups that hold another resource's data, or that control a program.

use millrace_metadata::Image;
use millrace_metadata::acl::ResourceKind;
use millrace_metadata::document::{
    FIREHOSE_KEY_PREFIX, FIREHOSE_STAGING_PREFIX, FIREHOSE_TOPIC_PREFIX, LEASE_TABLES_KEY, VIDEO_KEY_PREFIX,
    VIDEO_TOPIC_PREFIX,
};
use millrace_metadata::names::{CONNECT_PREFIX, LEASE_TABLES};

/// The hexadecimal digits that follow the stream's name in the name of its topic.
pub const FIREHOSE_ID_CHARS: usize = 12;
pub const VIDEO_ID_CHARS: usize = 8;

/// Whether a permission on the cluster must not stand in for one on this topic.
pub fn is_protected_topic(topic: &str) -> bool {
    may_be_backing_topic(topic) || topic.starts_with(CONNECT_PREFIX)
}

pub(super) fn may_be_backing_topic(topic: &str) -> bool {
    topic.starts_with(FIREHOSE_TOPIC_PREFIX) || topic.starts_with(VIDEO_TOPIC_PREFIX) || topic == LEASE_TABLES
}

/// Whoever writes to such a topic, or joins such a group, configures a Kafka Connect worker.
pub(super) fn is_control(kind: ResourceKind, name: &str) -> bool {
    matches!(kind, ResourceKind::Topic | ResourceKind::Group) && name.starts_with(CONNECT_PREFIX)
}

/// The topic of a delivery stream, of a video stream, or of the lease tables.
#[derive(Debug, PartialEq, Eq)]
pub struct BackingTopic {
    /// The topic name in the ACLs of its stream.
    pub owner: String,
    /// No client may read or write the records. A staging topic has those of a source with other ACLs.
    pub is_private: bool,
}

impl BackingTopic {
    pub(super) fn find(image: &Image, topic: &str) -> Option<BackingTopic> {
        // A staging topic is created later than its stream, under a name that others can predict.
        let Some(existing) = image.topic(topic) else { return BackingTopic::of_delivery_stream(topic) };
        let key = &existing.owner.as_ref()?.key;

        if key == LEASE_TABLES_KEY {
            return BackingTopic::from_name(topic);
        }
        if let Some(stream) = key.strip_prefix(VIDEO_KEY_PREFIX) {
            return Some(BackingTopic { owner: format!("{VIDEO_TOPIC_PREFIX}{stream}"), is_private: true });
        }
        if let Some(stream) = key.strip_prefix(FIREHOSE_KEY_PREFIX) {
            return Some(BackingTopic { owner: format!("{FIREHOSE_TOPIC_PREFIX}{stream}"), is_private: false });
        }

        let (stream, _) = key.strip_prefix(FIREHOSE_STAGING_PREFIX)?.split_once('/')?;
        Some(BackingTopic { owner: format!("{FIREHOSE_TOPIC_PREFIX}{stream}"), is_private: true })
    }

    /// From a name of the form `__firehose.STREAM.ID.records` or `__firehose.STREAM.ID.staging`.
    fn of_delivery_stream(topic: &str) -> Option<BackingTopic> {
        let (rest, role) = topic.rsplit_once('.')?;
        let owner = strip_id(rest, FIREHOSE_ID_CHARS).filter(|owner| owner.starts_with(FIREHOSE_TOPIC_PREFIX))?;
        let is_private = match role {
            "records" => false,
            "staging" => true,
            _ => return None,
        };
        Some(BackingTopic { owner: owner.to_owned(), is_private })
    }

    /// For clients, which do not see owners. The topic must exist, because `__video.STREAM.ID` can also be the name in
    /// the ACLs of another stream.
    pub fn from_name(topic: &str) -> Option<BackingTopic> {
        if topic == LEASE_TABLES {
            return Some(BackingTopic { owner: topic.to_owned(), is_private: true });
        }

        let video = strip_id(topic, VIDEO_ID_CHARS).filter(|owner| owner.starts_with(VIDEO_TOPIC_PREFIX));
        match video {
            Some(owner) => Some(BackingTopic { owner: owner.to_owned(), is_private: true }),
            None => BackingTopic::of_delivery_stream(topic),
        }
    }
}

/// Removes a last component of `length` hexadecimal digits.
fn strip_id(name: &str, length: usize) -> Option<&str> {
    let (rest, id) = name.rsplit_once('.')?;
    (id.len() == length && id.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(rest)
}
