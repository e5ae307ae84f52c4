//! An idempotent producer that batches records per partition and requests per leader.

mod partitioner;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use millrace_metadata::ErrorCode;
use millrace_records::Compression;
use millrace_records::batch::increment_sequence;
use millrace_wire::messages::older::InitProducerIdRequest;
use millrace_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use millrace_wire::messages::{ProduceRequest, ProducerId};

use crate::batch::{Record, encode_batch, estimated_size};
use crate::broker::BrokerClient;
use crate::client::Client;
use crate::config::Event;
use crate::error::{Error, check};
use crate::protocol::{LAST_VERSION_WITH_TOPIC_NAMES, SERVER_TIMEOUT_MS, is_retriable, topic_name};
pub use partitioner::partition_for_key;

const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// Time after which a failing batch raises [`Event::ProduceDelayed`].
const DELAY_WARNING: Duration = Duration::from_secs(5);
/// Kafka's default, used if the topic's setting cannot be read.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 1_048_588;

/// Kafka's `acks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// The whole ISR. Enables idempotence.
    All = -1,
    Leader = 1,
    /// The broker sends no response, so a loss goes unnoticed.
    None = 0,
}

/// The base offset or the error of each partition of a Produce request. The offset is −1 with [`Acks::None`].
pub type PartitionResults = Vec<(i32, Result<i64, Error>)>;

impl BrokerClient {
    /// Sends one Produce request with a batch per partition. Does not retry.
    pub async fn produce(&self, topic: &str, acks: Acks, batches: &[(i32, Bytes)]) -> Result<PartitionResults, Error> {
        let mut data = TopicProduceData::default().with_name(topic_name(topic));
        for (index, batch) in batches {
            data.partition_data
                .push(PartitionProduceData::default().with_index(*index).with_records(Some(batch.clone())));
        }

        let request = ProduceRequest::default()
            .with_acks(acks as i16)
            .with_timeout_ms(SERVER_TIMEOUT_MS)
            .with_topic_data(vec![data]);
        let connection = self.connection().await?;
        let version = connection.version::<ProduceRequest>()?.min(LAST_VERSION_WITH_TOPIC_NAMES);
        if acks == Acks::None {
            connection.send_one_way(version, &request).await?;
            return Ok(batches.iter().map(|(index, _)| (*index, Ok(-1))).collect());
        }

        let response = connection.send_version(version, &request).await?;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let results = partitions.map(|partition| {
            // A duplicate was written by an earlier attempt.
            let code = Some(partition.error_code).filter(|code| *code != ErrorCode::DuplicateSequenceNumber.code());
            let resource = format!("partition {topic}-{}", partition.index);
            // The partition's own message only says that some record is invalid.
            let cause = partition.record_errors.iter().find_map(|record| record.batch_index_error_message.as_deref());
            let checked = check(&resource, code.unwrap_or(0), cause.or(partition.error_message.as_deref()));
            (partition.index, checked.map(|()| partition.base_offset))
        });

        Ok(results.collect())
    }
}

/// Writes to one topic, with one batch in flight per partition.
pub struct Producer {
    client: Client,
    topic: String,
    acks: Acks,
    compression: Compression,
    max_batch_bytes: usize,
    /// Producer id and epoch; `None` without idempotence.
    id: Option<(i64, i16)>,
    /// Next sequence number by partition.
    sequences: BTreeMap<i32, i32>,
    /// A send failed or was cancelled, so the leaders may expect other sequence numbers.
    needs_new_id: bool,
}

impl Producer {
    /// With [`Acks::All`] the producer is idempotent, unless the cluster refuses it a producer id.
    ///
    /// # Errors
    /// The topic is unknown or not authorized.
    pub async fn new(client: &Client, topic: &str, acks: Acks, compression: Compression) -> Result<Producer, Error> {
        let names = [topic.to_owned()];
        client.topics(&names).await?;
        let limits = client.topic_config(&names, "max.message.bytes").await?;
        let limit = limits.get(topic).and_then(|limit| limit.parse().ok()).unwrap_or(DEFAULT_MAX_MESSAGE_BYTES);

        Ok(Producer {
            client: client.clone(),
            topic: topic.to_owned(),
            acks,
            compression,
            // Record sizes are estimates, so leave a margin.
            max_batch_bytes: limit - limit / 16,
            id: if acks == Acks::All { init_producer_id(client).await? } else { None },
            sequences: BTreeMap::new(),
            needs_new_id: false,
        })
    }

    /// The topic's partition count according to the metadata cache.
    pub fn partitions(&self) -> i32 {
        self.client.partition_count(&self.topic).unwrap_or(0)
    }

    /// The sum of [`estimated_size`] that one batch may have.
    pub fn max_batch_bytes(&self) -> usize {
        self.max_batch_bytes
    }

    /// The producer id and epoch; `None` without idempotence.
    pub fn id(&self) -> Option<(i64, i16)> {
        self.id
    }

    /// The base sequence of the partition's next batch.
    pub fn next_sequence(&self, partition: i32) -> i32 {
        self.sequences.get(&partition).copied().unwrap_or(0)
    }

    /// Continues as an earlier producer. A partition that `sequences` omits starts at 0.
    pub fn resume(&mut self, id: i64, epoch: i16, sequences: BTreeMap<i32, i32>) {
        self.id = Some((id, epoch));
        self.sequences = sequences;
    }

    /// Writes records by partition, in order, in batches that fit `max.message.bytes`. Returns the offset of each
    /// partition's first record, or −1 if the broker did not report it.
    ///
    /// # Errors
    /// The first error that is not retriable, or the last one at the delivery timeout. Other batches may be written.
    pub async fn send(&mut self, records: &BTreeMap<i32, Vec<Record>>) -> Result<BTreeMap<i32, i64>, Error> {
        if self.needs_new_id && self.id.is_some() {
            self.id = init_producer_id(&self.client).await?;
            self.sequences.clear();
        }
        self.needs_new_id = true;

        let mut unsent: Vec<(i32, &[Record])> = records.iter().map(|(index, records)| (*index, &records[..])).collect();
        let mut base_offsets = BTreeMap::new();
        loop {
            unsent.retain(|(_, records)| !records.is_empty());
            if unsent.is_empty() {
                self.needs_new_id = false;
                return Ok(base_offsets);
            }

            let mut batches = BTreeMap::new();
            for (partition, records) in &mut unsent {
                let (batch, rest) = records.split_at(batch_len(records, self.max_batch_bytes));
                batches.insert(*partition, self.encode(*partition, batch)?);
                *records = rest;
            }
            self.deliver(&mut batches, &mut base_offsets).await?;
        }
    }

    /// Encodes the partition's next batch for [`Producer::deliver`].
    pub fn encode(&mut self, partition: i32, records: &[Record]) -> Result<Bytes, Error> {
        let next = self.sequences.entry(partition).or_default();
        let producer = self.id.map(|(id, epoch)| (id, epoch, *next));
        *next = increment_sequence(*next, i32::try_from(records.len()).unwrap_or(i32::MAX));
        encode_batch(records, self.compression, producer)
    }

    /// Retries the same bytes, and so the same sequence numbers, until every batch is acknowledged.
    /// Moves each acknowledged partition from `batches` to `offsets`, with its base offset.
    ///
    /// # Errors
    /// As [`Producer::send`]. Deliver the remaining batches again, or drop the producer.
    pub async fn deliver(
        &self,
        batches: &mut BTreeMap<i32, Bytes>,
        offsets: &mut BTreeMap<i32, i64>,
    ) -> Result<(), Error> {
        let config = self.client.config();
        let start = Instant::now();
        let mut warned = false;
        while let Some(cause) = self.attempt(batches, offsets).await? {
            if start.elapsed() > config.delivery_timeout {
                return Err(cause);
            }
            if !warned && start.elapsed() > DELAY_WARNING {
                (config.on_event)(Event::ProduceDelayed { cause, delivery_timeout: config.delivery_timeout });
                warned = true;
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
            self.client.topics(std::slice::from_ref(&self.topic)).await?;
        }

        Ok(())
    }

    /// Sends one request to each leader and removes the acknowledged batches. Returns the last retriable error.
    async fn attempt(
        &self,
        batches: &mut BTreeMap<i32, Bytes>,
        offsets: &mut BTreeMap<i32, i64>,
    ) -> Result<Option<Error>, Error> {
        let topic = &self.topic;
        let mut by_leader = BTreeMap::new();
        let mut leaderless = Vec::new();
        for (&partition, batch) in batches.iter() {
            match self.client.leader(topic, partition) {
                Some(leader) => {
                    let entry = by_leader.entry(leader.id).or_insert_with(|| (self.client.broker(&leader), Vec::new()));
                    entry.1.push((partition, batch.clone()));
                }
                None if (0..self.partitions()).contains(&partition) => leaderless.push(partition),
                None => return Err(Error::UnknownPartition { topic: topic.clone(), partition }),
            }
        }

        let mut retriable =
            (!leaderless.is_empty()).then(|| Error::NoLeader { topic: topic.clone(), partitions: leaderless });
        let requests: Vec<_> =
            by_leader.values().map(|(leader, batches)| leader.produce(topic, self.acks, batches)).collect();

        // A failure must not hide the acknowledgements of other partitions.
        let mut fatal = None;
        for response in join_all(requests).await {
            let results = match response {
                Ok(results) => results,
                Err(error) => {
                    match error {
                        // Without idempotence a retry could write the batch twice.
                        Error::Request(error) if self.id.is_none() => fatal = Some(Error::Indeterminate(error)),
                        Error::Handshake { .. } => fatal = fatal.or(Some(error)),
                        error => retriable = Some(error),
                    }
                    continue;
                }
            };

            for (partition, result) in results {
                match result {
                    Ok(offset) => {
                        batches.remove(&partition);
                        offsets.entry(partition).or_insert(offset);
                    }
                    Err(error) if error.code().is_some_and(|code| self.can_retry(code)) => retriable = Some(error),
                    Err(error) => fatal = fatal.or(Some(error)),
                }
            }
        }

        if let Some(error) = fatal {
            return Err(error);
        }
        if batches.is_empty() { Ok(None) } else { retriable.map(Some).ok_or(Error::MissingEntry("partition")) }
    }

    /// Whether the same batch may be sent again after this error.
    pub fn can_retry(&self, code: ErrorCode) -> bool {
        match code {
            ErrorCode::NotEnoughReplicas => true,
            // The leader has appended the batch, so only an idempotent producer may resend it.
            ErrorCode::NotEnoughReplicasAfterAppend | ErrorCode::RequestTimedOut => self.id.is_some(),
            code => is_retriable(code),
        }
    }
}

/// `None` if the cluster refuses, for example because the principal is not authorized.
async fn init_producer_id(client: &Client) -> Result<Option<(i64, i16)>, Error> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let start = Instant::now();

    loop {
        let response = client.send(&request).await?;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => return Ok(Some((response.producer_id.0, response.producer_epoch))),
            // A broker that has just started first allocates a block of ids.
            Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable)
                if start.elapsed() < client.config().request_timeout =>
            {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            _ => return Ok(None),
        }
    }
}

/// How many leading records fit into `max_bytes`; at least one.
fn batch_len(records: &[Record], max_bytes: usize) -> usize {
    let mut size = 0;
    let fits = |record: &&Record| {
        size += estimated_size(record);
        size <= max_bytes
    };
    records.iter().take_while(fits).count().max(1)
}
