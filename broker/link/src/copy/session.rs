//! A fetcher's side of an incremental fetch session (KIP-227), so that idle partitions cost the source nothing.

use millrace_client::topic_name;
use millrace_replica::copy::SourcePosition;
use millrace_wire::kp::messages::FetchRequest;
use millrace_wire::kp::messages::fetch_request::ForgottenTopic;
use uuid::Uuid;

use crate::source::fetch::{self, SourcePartition};

#[derive(Default)]
pub(super) struct Session {
    /// 0 if the source has not granted one.
    id: i32,
    /// 0 makes the next request a full one, which replaces the session.
    epoch: i32,
    /// What the source knows, parallel to the fetcher's partitions.
    sent: Vec<Option<SourcePosition>>,
    /// Where the next full request begins. The source serves the first partitions first.
    first: usize,
}

impl Session {
    /// Call it after an error, and when the partitions change.
    pub fn reset(&mut self) {
        self.epoch = 0;
    }

    /// `wanted` has all partitions of the fetcher, those that it does not fetch now without a position.
    pub fn request(
        &mut self,
        wanted: &[(&SourcePartition, Option<SourcePosition>)],
        partition_bytes: i32,
    ) -> FetchRequest {
        if self.epoch == 0 {
            self.sent = vec![None; wanted.len()];
            self.first = (self.first + 1) % wanted.len().max(1);
        }

        let mut topics = Vec::new();
        let mut forgotten = Vec::new();
        for at in (self.first..wanted.len()).chain(0..self.first) {
            let (partition, position) = wanted[at];
            if std::mem::replace(&mut self.sent[at], position) == position {
                continue;
            }

            match position {
                Some(position) => partition.add_to(&mut topics, position, partition_bytes),
                None => forgotten.push(
                    ForgottenTopic::default()
                        .with_topic(topic_name(&partition.topic))
                        .with_topic_id(Uuid::from_bytes(partition.topic_id.0))
                        .with_partitions(vec![partition.index]),
                ),
            }
        }

        fetch::request(topics, 0, 0)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_forgotten_topics_data(forgotten)
    }

    pub fn on_response(&mut self, session_id: i32) {
        self.id = session_id;
        self.epoch = if session_id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
    }
}
