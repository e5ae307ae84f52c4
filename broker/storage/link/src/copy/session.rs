//! A fetcher's side of an incremental fetch session (KIP-227), so that idle partitions cost the source nothing.

use millrace_client::topic_name;
use millrace_replica::copy::SourcePosition;
use millrace_wire::messages::FetchRequest;
use millrace_wire::messages::fetch_request::ForgottenTopic;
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

#[cfg(test)]
mod tests {
    use millrace_metadata::TopicId;

    use super::*;

    /// The next request's epoch, and the partitions that it lists and forgets.
    fn next(session: &mut Session, offsets: [Option<i64>; 2]) -> (i32, Vec<i32>, Vec<i32>) {
        let topic_id = TopicId([1; 16]);
        let partitions = [0, 1].map(|index| SourcePartition { topic: "t".into(), topic_id, index, leader_epoch: 0 });
        let positions = offsets.map(|offset| Some(SourcePosition { offset: offset?, last_epoch: 0 }));
        let request = session.request(&Vec::from_iter(partitions.iter().zip(positions)), 1);

        let listed = request.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.partition);
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions).copied();
        (request.session_epoch, listed.collect(), forgotten.collect())
    }

    #[test]
    fn a_session_sends_only_changes_until_it_is_reset() {
        let steps = [
            ([Some(0), Some(0)], (0, vec![1, 0], vec![])),
            ([Some(0), Some(0)], (1, vec![], vec![])),
            ([Some(5), None], (2, vec![0], vec![1])),
            ([Some(5), None], (3, vec![], vec![])),
            ([Some(5), Some(0)], (4, vec![1], vec![])),
        ];

        let mut session = Session::default();
        for (offsets, expected) in steps {
            assert_eq!(next(&mut session, offsets), expected);
            session.on_response(7);
        }

        session.reset();
        assert_eq!(next(&mut session, [Some(5), Some(0)]), (0, vec![0, 1], vec![]));
    }

    #[test]
    fn without_a_session_each_request_is_full_and_begins_with_another_partition() {
        let mut session = Session::default();
        for listed in [[1, 0], [0, 1], [1, 0]] {
            assert_eq!(next(&mut session, [Some(0), Some(0)]), (0, listed.to_vec(), vec![]));
            session.on_response(0);
        }
    }
}
