//! The offsets that bound a listing. A leader that does not respond costs only its own partitions.

use std::collections::BTreeSet;
use std::ops::Range;

use futures::future::join_all;
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Client, Error, MetadataResponse, Offsets};

#[derive(Default)]
pub struct Bounds {
    pub begins: Offsets,
    pub high_watermarks: Offsets,
    /// The last stable offsets.
    pub ends: Offsets,
    pub at_time: Offsets,
}

/// A time, and the partitions in which to look it up.
pub struct TimeLookup {
    pub time: i64,
    pub partitions: BTreeSet<i32>,
}

impl Bounds {
    /// `metadata` has one topic. Without a quorum, it still names the brokers that are down as leaders.
    pub async fn fetch(
        client: &Client,
        metadata: &MetadataResponse,
        chosen: &Range<i32>,
        lookup: Option<&TimeLookup>,
    ) -> Result<Bounds, Error> {
        let requests = metadata.brokers.iter().map(|leader| {
            let mut led = metadata.clone();
            for topic in &mut led.topics {
                topic.partitions.retain(|it| it.leader_id == leader.node_id && chosen.contains(&it.partition_index));
            }
            Bounds::of_leader(client, led, lookup)
        });

        let mut all = Bounds::default();
        for result in join_all(requests).await {
            let found = match result {
                Err(error) if error.is_connection_failure() => continue,
                result => result?,
            };
            all.begins.extend(found.begins);
            all.high_watermarks.extend(found.high_watermarks);
            all.ends.extend(found.ends);
            all.at_time.extend(found.at_time);
        }
        Ok(all)
    }

    async fn of_leader(client: &Client, led: MetadataResponse, lookup: Option<&TimeLookup>) -> Result<Bounds, Error> {
        let begins = client.list_offsets(&led, |_, _| true, EARLIEST).await?;
        // Before the last stable offsets, so that records that arrive in between do not count as unstable.
        let high_watermarks = client.list_offsets(&led, |_, _| true, LATEST).await?;
        let ends = client.last_stable_offsets(&led).await?;

        let at_time = match lookup {
            Some(lookup) => {
                client.list_offsets(&led, |_, index| lookup.partitions.contains(&index), lookup.time).await?
            }
            None => Offsets::new(),
        };
        Ok(Bounds { begins, high_watermarks, ends, at_time })
    }
}
