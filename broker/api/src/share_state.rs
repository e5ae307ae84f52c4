//! What the five APIs of the share coordinator have in common: each runs one request per partition.

use futures::future::join_all;
use millrace_metadata::{ApiError, ErrorCode, features};
use millrace_share::{ShareKey, ShareState, StateRequest};

use crate::Cx;

/// The partitions of one topic id, each with its index.
pub type Topics<T> = Vec<([u8; 16], Vec<(i32, T)>)>;

/// The result for one partition.
pub type Outcome = Result<ShareState, ApiError>;

/// Converts the topics of a request. `$convert` makes the value of one partition.
macro_rules! topics {
    ($request:expr, $convert:expr) => {
        Vec::from_iter($request.topics.iter().map(|topic| {
            (topic.topic_id, topic.partitions.iter().map(|p| (p.partition, $convert(p))).collect::<Vec<_>>())
        }))
    };
}
pub(crate) use topics;

/// Runs all requests together. Dispatch has checked the ACL.
pub async fn execute(cx: &Cx, group: &str, topics: Topics<Result<StateRequest, ErrorCode>>) -> Topics<Outcome> {
    let group = &group.into();
    let enabled = &features::require_share_groups(&cx.broker.image());

    let topics = topics.into_iter().map(|(topic, partitions)| async move {
        let outcomes = partitions.into_iter().map(|(partition, request)| async move {
            let key = ShareKey { group: std::sync::Arc::clone(group), topic: topic.into(), partition };
            let outcome = match (enabled, request) {
                (Err(error), _) => Err(error.clone()),
                (Ok(()), Err(code)) => Err(code.into()),
                (Ok(()), Ok(request)) => cx.broker.coordinators.share.execute(&key, &request).await,
            };
            (partition, outcome)
        });
        (topic, join_all(outcomes).await)
    });
    join_all(topics).await
}
