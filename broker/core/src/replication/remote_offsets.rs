//! Partitions that have no replica here, as their leaders show them to a consumer: how far they reach, and when a record
//! was written.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use millrace_log::BatchView;
use millrace_metadata::{NodeId, TopicId};
use millrace_wire::follow::{FetchedPartition, FollowedPartition, FollowerFetch};
use tokio::time::timeout;

use super::leader_connection::{Address, FetchLink, LinkError, SocketOptions};
use crate::Broker;

/// Longest wait for all answers of a leader.
const PATIENCE: Duration = Duration::from_millis(500);
/// Requests to a leader in one go. Each brings one batch of records, which tells its time.
const REQUESTS: usize = 8;
/// Of somebody who is no replica, and knows no epochs.
const NONE: i32 = -1;

/// What is to be looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wanted {
    pub topic: TopicId,
    pub index: i32,
    /// The record whose time is of interest.
    pub offset: i64,
}

/// What a leader showed of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sight {
    pub high_watermark: i64,
    /// Largest timestamp of the batch with the record, ms since 1970; `None` if it was not looked at.
    pub ms: Option<i64>,
}

type Link = (Address, FetchLink);

/// Connections to leaders that are asked now and then.
#[derive(Debug, Default)]
pub struct Afar {
    links: BTreeMap<NodeId, Link>,
}

impl Afar {
    /// Asks the leaders of the partitions, each of which is named once. What cannot be had is left out.
    pub async fn look(&mut self, broker: &Broker, wanted: &[Wanted]) -> Vec<(Wanted, Sight)> {
        let image = broker.image();
        let mut leaders: BTreeMap<NodeId, Vec<Wanted>> = BTreeMap::new();
        for one in wanted {
            let partition = image.topic_by_id(&one.topic).and_then(|topic| topic.partition(one.index));
            if let Some(partition) = partition.filter(|partition| partition.has_leader()) {
                leaders.entry(partition.leader).or_default().push(*one);
            }
        }
        let asked = leaders.into_iter().map(|(leader, wanted)| {
            let link = self.links.remove(&leader);
            async move { (leader, timeout(PATIENCE, ask(broker, leader, link, wanted)).await) }
        });
        let mut seen = Vec::new();
        for (leader, answer) in join_all(asked).await {
            match answer {
                Ok(Ok((link, sights))) => {
                    self.links.insert(leader, link);
                    seen.extend(sights);
                }
                Ok(Err(error)) => tracing::debug!(leader, %error, "a leader does not tell how far groups are behind"),
                Err(_) => tracing::debug!(leader, "a leader takes too long to tell how far groups are behind"),
            }
        }
        seen
    }
}

async fn ask(
    broker: &Broker,
    leader: NodeId,
    link: Option<Link>,
    wanted: Vec<Wanted>,
) -> Result<(Link, Vec<(Wanted, Sight)>), LinkError> {
    let config = broker.config.current();
    let address = Address::of(&broker.image(), leader, &config.inter_broker_listener);
    let address = address.ok_or_else(|| std::io::Error::other("it has no address for brokers"))?;
    let mut link = match link {
        Some((at, link)) if at == address => link,
        _ => {
            let options = SocketOptions::of(&config, &broker.tls);
            FetchLink::connect(&address, format!("broker-{}-lag", broker.node_id), options).await?
        }
    };
    let mut seen: BTreeMap<Wanted, Sight> = BTreeMap::new();
    let mut left = wanted;
    for _ in 0..REQUESTS {
        left.sort_unstable();
        for (one, sight) in fetch(&mut link, &left).await? {
            // Who is at the end has nothing to wait for.
            if sight.ms.is_some() || sight.high_watermark <= one.offset {
                left.retain(|other| *other != one);
            }
            seen.insert(one, sight);
        }
        left.retain(|one| seen.contains_key(one));
        if left.is_empty() {
            break;
        }
    }
    Ok(((address, link), seen.into_iter().collect()))
}

async fn fetch(link: &mut FetchLink, wanted: &[Wanted]) -> Result<Vec<(Wanted, Sight)>, LinkError> {
    let partition = |one: &Wanted| FollowedPartition {
        topic_id: one.topic.0,
        index: one.index,
        leader_epoch: NONE,
        offset: one.offset,
        last_fetched_epoch: NONE,
        log_start: NONE.into(),
        max_bytes: 1,
        high_watermark: None,
    };
    let partitions: Vec<FollowedPartition> = wanted.iter().map(partition).collect();
    let request = FollowerFetch {
        max_wait_ms: 0,
        min_bytes: 0,
        // The first batch comes all the same.
        max_bytes: 1,
        session_id: 0,
        session_epoch: NONE,
        replica_id: NONE,
        replica_epoch: NONE.into(),
        partitions: &partitions,
        forgotten: &[],
    };
    link.send(&request).await?;
    let answer = link.receive(Duration::ZERO).await?;
    let sight = |told: FetchedPartition| {
        let asked = wanted.iter().find(|one| (one.topic.0, one.index) == (told.topic_id, told.index))?;
        let ms = BatchView::new(&told.records).map(|batch| batch.max_timestamp());
        (told.high_watermark >= 0).then_some((*asked, Sight { high_watermark: told.high_watermark, ms }))
    };
    Ok(answer.partitions.into_iter().filter_map(sight).collect())
}
