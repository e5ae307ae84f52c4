//! Checks the partitions of an OffsetCommit or TxnOffsetCommit, and merges the coordinator's results back in.

use millrace_groups::types::{CommitPartition, CommitTopic, TopicResult};
use millrace_metadata::link::{COPIED_OFFSET_EPOCH, MOVED_OFFSET_EPOCH};
use millrace_metadata::{ErrorCode, Image};
use millrace_security::Operation;

use crate::Cx;

/// For each partition in request order, a local error or `None` if the coordinator decides.
pub struct Plan(Vec<Option<ErrorCode>>);

impl Plan {
    /// Also returns the offsets to send to the coordinator. A topic without a name has an unknown id.
    pub fn of<'a, P>(
        cx: &Cx,
        image: &Image,
        topics: impl Iterator<Item = (Option<&'a str>, P)>,
    ) -> (Plan, Vec<CommitTopic>)
    where
        P: Iterator<Item = CommitPartition>,
    {
        let mut errors = Vec::new();
        let mut commits = Vec::new();
        for (name, partitions) in topics {
            let Some(name) = name else {
                errors.extend(partitions.map(|_| Some(ErrorCode::UnknownTopicId)));
                continue;
            };

            let allowed = cx.allows_topic(Operation::Read, name);
            let known = image.topic(name);
            let mut accepted = Vec::new();
            for partition in partitions {
                if !allowed {
                    errors.push(Some(ErrorCode::TopicAuthorizationFailed));
                } else if known.and_then(|known| known.partition(partition.index)).is_none() {
                    errors.push(Some(ErrorCode::UnknownTopicOrPartition));
                } else {
                    errors.push(None);
                    accepted
                        .push(CommitPartition { leader_epoch: allowed_epoch(cx, partition.leader_epoch), ..partition });
                }
            }

            if let Some(known) = known
                && !accepted.is_empty()
            {
                commits.push(CommitTopic { name: name.to_owned(), id: known.id, partitions: accepted });
            }
        }

        (Plan(errors), commits)
    }

    /// The code of each partition in request order.
    pub fn codes(self, committed: Result<Vec<TopicResult>, ErrorCode>) -> impl Iterator<Item = ErrorCode> {
        let fallback = committed.as_ref().err().copied().unwrap_or(ErrorCode::UnknownServerError);
        let mut results = committed.into_iter().flatten().flat_map(|topic| topic.partitions).map(|(_, error)| error);
        self.0.into_iter().map(move |error| error.or_else(|| results.next()).unwrap_or(fallback))
    }
}

/// Only a broker may commit as a link, which is exempt from `offset.metadata.max.bytes`.
fn allowed_epoch(cx: &Cx, leader_epoch: i32) -> i32 {
    let is_of_link = matches!(leader_epoch, COPIED_OFFSET_EPOCH | MOVED_OFFSET_EPOCH);
    if is_of_link && cx.cluster_wide_grant(Operation::ClusterAction).is_none() { -1 } else { leader_epoch }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_the_order_of_the_request() {
        let unknown = Some(ErrorCode::UnknownTopicOrPartition);
        let codes =
            |committed| Vec::from_iter(Plan(vec![None, unknown, None, unknown]).codes(committed).map(ErrorCode::code));
        let partitions = vec![(0, ErrorCode::None), (1, ErrorCode::OffsetMetadataTooLarge)];
        assert_eq!(codes(Ok(vec![TopicResult { name: "a".into(), partitions }])), [0, 3, 12, 3]);
        assert_eq!(codes(Err(ErrorCode::NotCoordinator)), [16, 3, 16, 3]);
    }
}
