//! Runs the processors once, and stores their output in a topic.
//!
//! A staged record has the data as its value, and a protobuf [`Header`] as its key. A plan names exact offsets, so
//! whatever a failed attempt or a former owner appended is never read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::{StreamExt, stream};
use millrace_aws::Empty;
use millrace_delivery::failure::{Failure, blocking};
use millrace_delivery::topic::Topic;
use millrace_formats::Columns;
use millrace_frontend::cluster::{ClusterError, Route, put};
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::ABSENT;
use millrace_records::BatchBuilder;
use prost::Message;
use tokio::sync::watch;

use super::buffering::{Cutter, Limits, Partitions};
use super::event_source::StreamEvents;
use super::source::{RangeReader, source_of};
use crate::config::pipeline::{Pipeline, Target};
use crate::documents::{Buffer, DeliveryStream, Range, Staged, TOPIC_CONFIGS, owned_topic};
use crate::memory::{Pool, Reservation};
use crate::process::decoding::{Decoding, has_schema_id, inline_schema_id};
use crate::process::lambda::{self, Transformed};
use crate::process::split::DECOMPRESSION_FAILED;
use crate::process::{Keys, Processors};
use crate::record::{Origin, Processed, Record, now_ms, runs};
use crate::service::Firehose;
use crate::stats::Stats;

/// Records pass the processors in steps of this weight.
const STEP_BYTES: usize = 4 * 1024 * 1024;
/// A step's records, Lambda's requests and responses, and the output.
const STEP_MEMORY_BYTES: usize = 6 * STEP_BYTES;
/// Little input reserves this multiple of its weight instead.
const EXPANSION: usize = 32;
/// Deflate and decoding expand about a thousandfold at most, and the output is copied.
const MAX_EXPANSION: usize = 3 * 1024;
const BATCH_BYTES: usize = 1024 * 1024;
/// By how much the last record of a buffer may exceed its limit. Any plain record of a stream is smaller.
const MAX_EXCESS_BYTES: usize = 12 * 1024 * 1024;
/// How many records of the source are taken from their aggregates at a time.
const UNPACKED_RECORDS: usize = 10_000;
const MAX_CONCURRENT_INVOCATIONS: usize = 4;

#[derive(Message)]
struct Header {
    #[prost(message, required, tag = "1")]
    origin: Origin,
    #[prost(string, repeated, tag = "2")]
    partition_keys: Vec<String>,
    /// Whether the value is an error record.
    #[prost(bool, tag = "3")]
    failed: bool,
    /// Whether that error is one of the conversion. From `millrace.version` 16 on.
    #[prost(bool, tag = "4")]
    unconverted: bool,
    /// What the value was decoded from. From `millrace.version` 16 on.
    #[prost(bytes = "bytes", optional, tag = "5")]
    encoded: Option<Bytes>,
    /// Whether the error is one of `Decompression`. From `millrace.version` 22 on.
    #[prost(bool, tag = "6")]
    undecompressed: bool,
}

pub fn decode(stored: millrace_client::Record) -> Result<Processed, Failure> {
    let header = Header::decode(stored.key.unwrap_or_default()).map_err(Failure::internal)?;
    let data = stored.value.unwrap_or_default();
    let record = Record { origin: header.origin, data, encoded: header.encoded.clone(), ..Record::default() };
    Ok(match header {
        Header { unconverted: true, .. } => Processed::Unconverted(record),
        Header { undecompressed: true, .. } => Processed::Undecompressed(record),
        Header { failed: true, .. } => Processed::Failed(record),
        Header { partition_keys, .. } => Processed::Ok(record, partition_keys),
    })
}

/// The staged record's key and data, as a record.
fn encode(processed: Processed) -> Record {
    let unconverted = matches!(processed, Processed::Unconverted(_));
    let undecompressed = matches!(processed, Processed::Undecompressed(_));
    let (record, partition_keys, failed) = match processed {
        Processed::Ok(record, keys) => (record, keys, false),
        Processed::Failed(record) | Processed::Unconverted(record) | Processed::Undecompressed(record) => {
            (record, Vec::new(), true)
        }
    };
    let header =
        Header { origin: record.origin, partition_keys, failed, unconverted, encoded: record.encoded, undecompressed };
    Record { key: header.encode_to_vec().into(), compressed: None, encoded: None, ..record }
}

struct Stager<'a> {
    firehose: &'a Firehose,
    stats: &'a Stats,
    memory: Reservation<'a>,
    events: StreamEvents<'a>,
    pipeline: &'a Arc<Pipeline>,
    topic: Topic,
    cutter: Cutter,
    /// Unpacked records for the next step, and their weight.
    input: (Vec<Record>, usize),
    lambda_failure: Option<Failure>,
    retried: &'a watch::Sender<Option<Failure>>,
    partitions: Partitions,
    /// Only for Parquet, in a cluster with a registry.
    decoding: Option<Decoding>,
}

/// `None` if the records can be delivered from the source. Also returns the last failure of a Lambda invocation or a
/// schema whose records became error records. `retried` gets the failed invocations that are repeated.
pub async fn stage(
    firehose: &Firehose,
    stream: &DeliveryStream,
    pipeline: &Arc<Pipeline>,
    buffers: &[Buffer],
    stats: &Stats,
    retried: &watch::Sender<Option<Failure>>,
) -> Result<Option<(Staged, Option<Failure>)>, Failure> {
    let conversion = if let Target::S3(conversion) = &pipeline.target { conversion.as_ref() } else { None };
    let image = firehose.cluster.image();
    let source_name = conversion.and_then(|_| stream.source_topic(&image));
    let columns = conversion.filter(|it| !it.has_table(&firehose.outbound.settings)).map(|_| Columns::default());
    let decoding = source_name.and_then(|topic| Decoding::new(&firehose.schemas, &image, &topic.name, columns));

    // Only in the staging topic can the records of one aggregate be in several buffers.
    let max_weight = Limits::of(pipeline, &firehose.memory).weight + MAX_EXCESS_BYTES;
    let needs_staging = pipeline.processors.need_staging()
        || buffers.iter().any(|buffer| buffer.weight > max_weight)
        || (decoding.is_some() && has_schema_ids(firehose, stream, buffers).await?);
    if !needs_staging {
        return Ok(None);
    }

    let source = source_of(&firehose.cluster, stream)?;
    let topic = staging_topic(firehose, stream).await?;
    let weight: usize = buffers.iter().map(|buffer| buffer.weight).sum();
    let expansion = if pipeline.processors.unpacking.gzip || decoding.is_some() { MAX_EXPANSION } else { EXPANSION };
    let is_external = decoding.as_ref().is_some_and(|decoding| decoding.is_external);
    let has_lambda = pipeline.processors.lambda.is_some();
    let is_slow = (is_external && stats.is_endpoint_slow.load(Ordering::Relaxed))
        || (has_lambda && stats.is_lambda_slow.load(Ordering::Relaxed));
    let pool = if is_slow {
        Pool::Slow
    } else if is_external || has_lambda {
        Pool::External
    } else {
        Pool::Local
    };
    let memory = firehose.memory.reserve(stream, pool, STEP_MEMORY_BYTES.min(weight * expansion)).await;

    let events = StreamEvents::new(&image, stream);
    let inlines_ids = decoding.is_some() && decodes_source(&pipeline.processors);
    let mut stager = Stager {
        firehose,
        stats,
        memory,
        events,
        pipeline,
        topic,
        cutter: Cutter::default(),
        input: (Vec::new(), 0),
        lambda_failure: None,
        retried,
        partitions: Partitions::new(buffers.len(), pipeline.buffer_interval),
        decoding,
    };
    let mut reader = RangeReader::new(&source, buffers);
    while let Some(mut stored) = reader.next().await? {
        if inlines_ids {
            stored.records.iter_mut().for_each(inline_schema_id);
        }
        stager.add(Box::new(stored.unpack(stream))).await?;
    }
    stager.step().await?;
    stager.cutter.close();

    let found = stager.decoding.as_ref().and_then(|decoding| decoding.columns.as_ref());
    let columns = conversion.zip(found).and_then(|(conversion, found)| conversion.registered(found));
    let failure = stager.lambda_failure.or(stager.decoding.and_then(|decoding| decoding.failure));
    Ok(Some((Staged { topic: stager.topic.id.to_string(), buffers: stager.cutter.full, columns }, failure)))
}

fn not_unpacked(record: Record, failure: &Failure) -> Processed {
    let error = record.into_error(failure, 1, None);
    // Records have epochs from the level at which every broker knows this kind of error.
    if failure.code == DECOMPRESSION_FAILED.into() && error.origin.epoch.is_some() {
        Processed::Undecompressed(error)
    } else {
        Processed::Failed(error)
    }
}

/// Whether records reach the decoder as they are in the source, so that their headers still describe them.
fn decodes_source(processors: &Processors) -> bool {
    processors.lambda.is_none() && processors.unpacking == Default::default()
}

async fn has_schema_ids(firehose: &Firehose, stream: &DeliveryStream, buffers: &[Buffer]) -> Result<bool, Failure> {
    let source = source_of(&firehose.scans, stream)?;
    let mut reader = RangeReader::new(&source, buffers);

    while let Some(mut stored) = reader.next().await? {
        stored.records.iter_mut().for_each(inline_schema_id);
        if stored.unpack(stream).any(|record| has_schema_id(&record.data)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Creates the topic when it is first needed.
async fn staging_topic(firehose: &Firehose, stream: &DeliveryStream) -> Result<Topic, Failure> {
    let cluster = &firehose.cluster;
    let key = stream.staging_key();
    if owned_topic(&cluster.image(), &key).is_none() {
        let create_topic = Some(cluster.new_topic(&stream.topic_name("staging"), 1, &TOPIC_CONFIGS));
        cluster.alter(vec![DocumentChange { create_topic, ..put(&key, ABSENT, &Empty {})? }]).await?;
    }
    Ok(Topic { cluster: cluster.clone(), id: owned_topic(&cluster.image(), &key).ok_or(ClusterError::Conflict)?.id })
}

impl Stager<'_> {
    async fn add(&mut self, mut records: Box<dyn Iterator<Item = Record> + Send + '_>) -> Result<(), Failure> {
        loop {
            let queue: VecDeque<Record> = records.by_ref().take(UNPACKED_RECORDS).collect();
            if queue.is_empty() {
                return Ok(());
            }
            self.unpack(queue).await?;
        }
    }

    /// Unpacks only as many records at a time as fill a step, because each can expand a thousandfold.
    async fn unpack(&mut self, mut queue: VecDeque<Record>) -> Result<(), Failure> {
        while !queue.is_empty() {
            let pipeline = self.pipeline.clone();
            let (mut input, mut weight) = std::mem::take(&mut self.input);
            let work = blocking(move || {
                let mut failed = Vec::new();
                while weight < STEP_BYTES
                    && let Some(record) = queue.pop_front()
                {
                    match pipeline.processors.unpacking.apply(&record) {
                        Ok(records) => {
                            weight += records.iter().map(Record::weight).sum::<usize>();
                            weight += records.len() * pipeline.processors.added_bytes();
                            input.extend(records);
                        }
                        Err(failure) => {
                            weight += record.weight();
                            failed.push(not_unpacked(record, &failure));
                        }
                    }
                }

                (queue, (input, weight), failed)
            });

            let failed;
            (queue, self.input, failed) = work.await?;
            self.append(failed).await?;
            if self.input.1 >= STEP_BYTES {
                self.step().await?;
            }
        }

        Ok(())
    }

    async fn step(&mut self) -> Result<(), Failure> {
        let (records, _) = std::mem::take(&mut self.input);
        let Some(function) = &self.pipeline.processors.lambda else {
            return self.decode(records.into_iter().map(|it| Transformed::Ok(it, BTreeMap::new())).collect()).await;
        };

        let invocations: Vec<_> = runs(&records, lambda::MAX_RECORDS, function.buffer_bytes)
            .map(|run| function.transform(&self.firehose.functions, &self.events, run, self.retried))
            .collect();
        let responses = stream::iter(invocations).buffered(MAX_CONCURRENT_INVOCATIONS).collect();
        let results: Vec<_> = self.memory.wait_for(responses, &self.stats.is_lambda_slow).await?;
        for (transformed, failure) in results {
            self.lambda_failure = failure.or(self.lambda_failure.take());
            self.decode(transformed).await?;
        }
        Ok(())
    }

    /// Decodes only as many records at a time as fill a step.
    async fn decode(&mut self, transformed: Vec<Transformed>) -> Result<(), Failure> {
        let Some(mut decoding) = self.decoding.take() else { return self.finish(transformed).await };
        let mut queue = VecDeque::from(transformed);

        while let Some(next) = queue.front() {
            if decoding.is_external {
                self.memory.wait_for(decoding.load(next), &self.stats.is_endpoint_slow).await??;
            } else {
                decoding.load(next).await?;
            }

            let work = blocking(move || {
                let step = decoding.decode(&mut queue, STEP_BYTES);
                (decoding, queue, step)
            });

            let step;
            (decoding, queue, step) = work.await?;
            self.append(step.failed).await?;
            self.finish(step.decoded).await?;
        }

        self.decoding = Some(decoding);
        Ok(())
    }

    async fn finish(&mut self, transformed: Vec<Transformed>) -> Result<(), Failure> {
        let pipeline = self.pipeline.clone();
        let mut results = Vec::new().into_iter();
        if let Some(query) = &pipeline.processors.query {
            let records: Vec<&[u8]> = transformed.iter().filter_map(Transformed::data).collect();
            results = self.firehose.queries.evaluate(query, &pipeline.s3.prefix, &records).await?.into_iter();
        }

        let work = blocking(move || {
            let processed = transformed.into_iter().filter_map(|transformed| match transformed {
                Transformed::Ok(record, lambda_keys) => {
                    let query_keys = results.next().unwrap_or_else(|| Ok(Keys::new()));
                    Some(pipeline.processors.finish(record, &lambda_keys, query_keys, &pipeline.s3.prefix))
                }
                Transformed::Dropped => None,
                Transformed::Failed(record) => Some(Processed::Failed(record)),
            });
            processed.collect()
        });
        self.append(work.await?).await
    }

    async fn append(&mut self, processed: Vec<Processed>) -> Result<(), Failure> {
        let keys: Vec<_> = processed.iter().map(Partitions::keys_of).collect();
        let mut keys = keys.into_iter();
        let records: Vec<_> = processed.into_iter().map(encode).collect();

        // With some room, the output of one source buffer usually stays one buffer.
        let limits = Limits::of(self.pipeline, &self.firehose.memory);
        let limits = Limits { data_bytes: limits.data_bytes + limits.data_bytes / 4, added_bytes: 0, ..limits };

        for run in runs(&records, usize::MAX, BATCH_BYTES) {
            let mut batch = BatchBuilder::new();
            let now = now_ms();
            for record in run.iter() {
                batch.append(now, Some(&record.key), Some(&record.data));
            }

            let batch = &batch.finish();
            let append = self.topic.request(0, |route: Route| async move {
                let appended = route.append(batch.clone()).await;
                appended
                    .map(|offset| route.position(offset))
                    .map_err(|error| ClusterError::Retriable(error.to_string()))
            });
            let first = append.await?;
            for (record, offset) in run.iter().zip(first.offset..) {
                if let Some(keys) = keys.next().flatten() {
                    self.partitions.add(keys, record.origin.arrival, &mut self.cutter);
                }
                self.cutter.add(
                    Range { partition: 0, from: offset, to: offset + 1, epoch: first.epoch },
                    [record],
                    limits,
                );
            }
        }

        Ok(())
    }
}
