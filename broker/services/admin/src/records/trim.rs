//! Deletes the oldest records of a topic (KIP-107).

use millrace_client::{Broker, Client, SERVER_TIMEOUT_MS, topic_name};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::DeleteRecordsRequest;
use millrace_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use serde::Serialize;

use super::position::{Bounds, Position};
use crate::error::{Error, check};

/// The plan for one topic.
#[derive(Debug, Serialize)]
pub struct TrimPlan {
    pub topic: String,
    pub partitions: Vec<Cut>,
}

#[derive(Debug, Serialize)]
pub struct Cut {
    pub partition: i32,
    /// The start offset before and after.
    pub begin_before: i64,
    pub begin: i64,
    pub end: i64,
}

impl TrimPlan {
    /// Plans to delete the records before a position. No `partitions` means all. Changes nothing.
    ///
    /// # Errors
    /// A partition does not exist or has no leader, or the offset is beyond the end of every partition.
    pub async fn new(client: &Client, topic: &str, partitions: &[i32], before: Position) -> Result<TrimPlan, Error> {
        let metadata = client.topics(&[topic.to_owned()]).await?;
        let wanted = |_: &str, partition| partitions.is_empty() || partitions.contains(&partition);
        let bounds = Bounds::of(client, &metadata, wanted).await?;
        if let Some(missing) = partitions.iter().find(|index| !bounds.0.contains_key(&(topic.to_owned(), **index))) {
            let what = format!("topic {topic} has no partition {missing}");
            return Err(Error::failed(what, "Run `millrace topic describe` to see the partitions."));
        }

        let highest = bounds.0.values().map(|(_, end)| *end).max().unwrap_or_default();
        if let Position::Offset(offset) = before
            && offset > highest
        {
            let what =
                format!("offset {offset} is beyond the end of every partition; the highest end offset is {highest}");
            return Err(Error::failed(
                what,
                format!("Use --before @{offset} for a timestamp, or --before end to delete everything."),
            ));
        }

        // `Bounds::of` may have waited for an election.
        let metadata = client.topics(&[topic.to_owned()]).await?;
        let begins = bounds.find(client, &metadata, before).await?;
        let cuts = bounds.0.iter().map(|(key, (begin, end))| Cut {
            partition: key.1,
            begin_before: *begin,
            begin: begins.get(key).copied().unwrap_or(*begin),
            end: *end,
        });
        Ok(TrimPlan { topic: topic.to_owned(), partitions: cuts.collect() })
    }

    /// The number of deleted offsets, which equals the records unless there are markers or the topic is compacted.
    pub fn records(&self) -> i64 {
        self.partitions.iter().map(|cut| cut.begin - cut.begin_before).sum()
    }

    /// Each partition with its new start offset.
    pub fn begins(&self) -> Vec<(i32, i64)> {
        self.partitions.iter().map(|cut| (cut.partition, cut.begin)).collect()
    }

    /// Deletes the records before each partition's offset. Returns the partitions that failed.
    pub async fn apply(client: &Client, topic: &str, begins: &[(i32, i64)]) -> Result<Vec<(i32, Error)>, Error> {
        let metadata = client.topics(&[topic.to_owned()]).await?;
        let leader_of = |partition| client.leader(topic, partition).map(|leader| leader.id);
        let leaders: Vec<Option<i32>> = begins.iter().map(|(partition, _)| leader_of(*partition)).collect();
        let led_by = |id: Option<i32>| -> Vec<(i32, i64)> {
            begins.iter().zip(&leaders).filter(|(_, leader)| **leader == id).map(|(begin, _)| *begin).collect()
        };

        let leaderless = led_by(None).into_iter().map(|(partition, _)| (partition, no_leader(topic, partition)));
        let mut failed: Vec<(i32, Error)> = leaderless.collect();
        for broker in metadata.brokers.iter().map(Broker::from) {
            let led = led_by(Some(broker.id));
            if !led.is_empty() {
                failed.extend(delete_records(client, &broker, topic, &led).await?);
            }
        }
        Ok(failed)
    }
}

fn no_leader(topic: &str, partition: i32) -> Error {
    millrace_client::Error::NoLeader { topic: topic.to_owned(), partitions: vec![partition] }.into()
}

async fn delete_records(
    client: &Client,
    leader: &Broker,
    name: &str,
    begins: &[(i32, i64)],
) -> Result<Vec<(i32, Error)>, Error> {
    let partitions = begins
        .iter()
        .map(|(index, offset)| DeleteRecordsPartition::default().with_partition_index(*index).with_offset(*offset));
    let topic = DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(partitions.collect());
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(SERVER_TIMEOUT_MS);
    let response = client.mutate_at(leader, &request).await?;

    let reported = response.topics.iter().flat_map(|topic| &topic.partitions);
    let refused = reported.filter_map(|reported| {
        let subject = format!("partition {name}-{}", reported.partition_index);
        let is_compact_only = reported.error_code == ErrorCode::PolicyViolation.code();
        let why = is_compact_only.then_some("Records can be trimmed only if cleanup.policy includes delete.");
        check(&subject, reported.error_code, why).err().map(|error| (reported.partition_index, error))
    });
    Ok(refused.collect())
}
