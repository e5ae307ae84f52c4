//! Notices the new partitions of followed topics, and topics that are recreated.

use std::time::Duration;

use futures::{Stream, stream};
use millrace_client::{Client, Offsets, name_of};
use millrace_wire::messages::MetadataResponse;

use crate::output::warn;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Yields the partitions that the topics of `known` gain, each with offset 0.
pub fn added_partitions(client: &Client, known: MetadataResponse) -> impl Stream<Item = Offsets> {
    stream::unfold(known, async move |mut known| {
        let names: Vec<String> = known.topics.iter().map(|topic| name_of(topic).to_owned()).collect();

        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            // The reader reports an outage.
            let Ok(current) = client.topics(&names).await else { continue };

            let added = adopt(&mut known, current);
            if !added.is_empty() {
                return Some((added, known));
            }
        }
    })
}

/// Both have the same topics in the same order. A broker that lags may report fewer partitions.
fn adopt(known: &mut MetadataResponse, current: MetadataResponse) -> Offsets {
    let mut added = Offsets::new();

    for (before, now) in known.topics.iter_mut().zip(current.topics) {
        let name = name_of(&now).to_owned();
        if before.topic_id != now.topic_id {
            warn(&format!("topic {name} was recreated, and its first records may be missing from the output"));
            before.topic_id = now.topic_id;
        }

        if now.partitions.len() > before.partitions.len() {
            let indexes = (0..).take(now.partitions.len()).skip(before.partitions.len());
            added.extend(indexes.map(|index| ((name.clone(), index), 0)));
            before.partitions = now.partitions;
        }
    }
    added
}
