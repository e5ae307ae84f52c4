//! One attempt to deliver what is left of a plan. It holds records only while it runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures::{StreamExt, TryStreamExt, stream};
use millrace_client::admin::status_text::PARTITIONED_OBJECT;
use millrace_delivery::buckets::{Bucket, Object};
use millrace_delivery::failure::{Code, Failure, blocking};
use millrace_delivery::tenure::Tenure;
use millrace_delivery::topic::Topic;

use super::buffering::{COPIES, pool};
use super::objects::{self, Output, Volume};
use super::source::{RangeReader, source_of};
use super::staging;
use super::unsent::Unsent;
use crate::config::pipeline::{Pipeline, Target};
use crate::destination::redshift::{Redshift, manifest};
use crate::destination::{Endpoint, MAX_REQUEST_RECORDS};
use crate::documents::{Buffer, DeliveryStream, Plan};
use crate::format::layout::{Layout, Naming};
use crate::format::parquet::PlannedColumns;
use crate::memory::{Pool, Reservation};
use crate::process::Keys;
use crate::record::{Origin, Processed, Record, runs};
use crate::service::Firehose;
use crate::stats::{Stats, add};

const MAX_CONCURRENT_BUFFERS: usize = 4;
const MAX_CONCURRENT_UPLOADS: usize = 8;

/// What earlier attempts of this broker achieved for one buffer.
#[derive(Default)]
pub struct Task {
    done: bool,
    /// Whether its objects are stored and counted.
    stored: bool,
    /// `None` before the first request.
    unsent: Option<Unsent>,
    attempts: u32,
    first_failure: Option<Instant>,
    /// Why records went to the error prefix instead of the destination.
    pub gave_up: Option<Failure>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Backup,
    Output,
}

/// By role and index of the buffer.
pub type Tasks = BTreeMap<(Role, usize), Task>;

pub struct Attempt<'a> {
    pub firehose: &'a Firehose,
    pub tenure: &'a Tenure,
    pub stream: &'a DeliveryStream,
    pub stats: &'a Stats,
    pub plan: &'a Plan,
    /// Determines the keys and contents of objects.
    pub planned: &'a Arc<Pipeline>,
    /// Determines buckets, endpoints and credentials, so that UpdateDestination can repair a delivery that fails.
    pub current: &'a Pipeline,
    /// Whether some objects may exist already.
    pub is_retry: bool,
}

impl Attempt<'_> {
    pub async fn run(&self, tasks: &mut Tasks) -> Result<(), Failure> {
        let backups = if self.planned.backup.is_some() { self.plan.source.len() } else { 0 };
        for (role, count) in [(Role::Backup, backups), (Role::Output, self.output().len())] {
            for index in 0..count {
                tasks.entry((role, index)).or_default();
            }
        }
        // Other destinations get their records in order, and one that is down gets one request at a time.
        let is_parallel = matches!(self.planned.target, Target::S3(_)) && !self.is_retry;
        let pending = tasks.iter_mut().filter(|(_, task)| !task.done);
        let work: Vec<_> = pending.map(|(&(role, index), task)| self.run_task(role, index, task)).collect();
        stream::iter(work).buffer_unordered(if is_parallel { MAX_CONCURRENT_BUFFERS } else { 1 }).try_collect().await
    }

    fn output(&self) -> &[Buffer] {
        self.plan.staged.as_ref().map_or(&self.plan.source, |staged| &staged.buffers)
    }

    async fn run_task(&self, role: Role, index: usize, task: &mut Task) -> Result<(), Failure> {
        let buffer = if role == Role::Backup { &self.plan.source[index] } else { &self.output()[index] };
        let seed = format!("{}/{}/{index}", self.plan.id, if role == Role::Backup { "backup" } else { "output" });
        let naming = Naming { seed, time: buffer.oldest.unwrap_or_default() };
        match (role, &self.planned.backup) {
            (Role::Backup, Some(layout)) => self.back_up(layout, buffer, naming).await?,
            _ => self.deliver(buffer, naming, task).await?,
        }
        task.done = true;
        Ok(())
    }

    async fn back_up(&self, layout: &Layout, buffer: &Buffer, naming: Naming) -> Result<(), Failure> {
        let _memory = self.firehose.memory.reserve(self.stream, Pool::Local, buffer.weight * COPIES).await;
        let topic = source_of(&self.firehose.cluster, self.stream)?;

        // An aggregate can have too many records to hold them apart.
        let mut data: Option<Vec<u8>> = None;
        let mut reader = RangeReader::new(&topic, std::slice::from_ref(buffer));
        while let Some(stored) = reader.next().await? {
            for record in stored.unpack(self.stream) {
                data.get_or_insert_default().extend_from_slice(&record.data);
            }
        }
        let Some(data) = data else { return Ok(()) };

        let records = vec![Record { data: data.into(), ..Record::default() }];
        let encoder = layout.clone();
        let object = blocking(move || encoder.data(&naming, &[], records)).await??;
        self.store(layout, self.current.backup.as_ref().unwrap_or(layout), object).await.map(drop)
    }

    async fn deliver(&self, buffer: &Buffer, naming: Naming, task: &mut Task) -> Result<(), Failure> {
        let pool = match pool(self.planned) {
            Pool::External if self.stats.is_endpoint_slow.load(Ordering::Relaxed) => Pool::Slow,
            pool => pool,
        };
        let mut memory = self.firehose.memory.reserve(self.stream, pool, buffer.weight * COPIES).await;
        let input = self.load(buffer).await?;

        let is_conversion = matches!(self.planned.target, Target::S3(Some(_)));
        let conversion = if is_conversion { self.firehose.conversions.acquire().await.ok() } else { None };
        let pipeline = self.planned.clone();
        let registered = self.plan.staged.as_ref().and_then(|staged| staged.columns.clone());
        let columns = PlannedColumns { table: self.plan.schema.clone(), registered };
        let names = naming.clone();
        let Output { data, errors, records, delivered, failed } =
            blocking(move || objects::build(&pipeline, &names, &columns, input)).await??;
        drop(conversion);

        let data_objects = data.len();
        let uploads: Vec<_> =
            data.into_iter().chain(errors).map(|it| self.store(&self.planned.s3, &self.current.s3, it)).collect();
        let urls: Vec<String> = stream::iter(uploads).buffered(MAX_CONCURRENT_UPLOADS).try_collect().await?;
        if !std::mem::replace(&mut task.stored, true) {
            add(&self.stats.failed_records, failed);
        }
        match (&self.planned.target, &self.current.target) {
            (Target::S3(_), _) => self.count(delivered),
            (Target::Endpoint(_), Target::Endpoint(endpoint)) | (Target::Endpoint(endpoint), _) => {
                self.send(endpoint, records, naming, task, &mut memory).await?;
            }
            (Target::Redshift(_), Target::Redshift(redshift)) | (Target::Redshift(redshift), _) => {
                drop(memory);
                for url in &urls[..data_objects] {
                    self.copy(redshift, url, delivered, &naming, task).await?;
                }
            }
        }
        Ok(())
    }

    async fn load_source(&self, buffer: &Buffer) -> Result<Vec<Record>, Failure> {
        let topic = source_of(&self.firehose.cluster, self.stream)?;
        let mut records = Vec::new();
        let mut reader = RangeReader::new(&topic, std::slice::from_ref(buffer));
        while let Some(stored) = reader.next().await? {
            records.extend(stored.unpack(self.stream));
        }
        Ok(records)
    }

    async fn load(&self, buffer: &Buffer) -> Result<Vec<Processed>, Failure> {
        let Some(staged) = &self.plan.staged else {
            let records = self.load_source(buffer).await?.into_iter().map(|record| {
                self.planned.processors.finish(record, &Keys::new(), Ok(Keys::new()), &self.planned.s3.prefix)
            });
            return Ok(records.collect());
        };

        let topic =
            Topic { cluster: self.firehose.cluster.clone(), id: staged.topic.parse().map_err(Failure::internal)? };
        let mut reader = RangeReader::new(&topic, std::slice::from_ref(buffer));
        let mut records = Vec::new();
        while let Some(stored) = reader.next().await? {
            for stored in stored.records {
                records.push(staging::decode(stored)?);
            }
        }
        Ok(records)
    }

    /// Stores an object in the current bucket, unless an earlier attempt stored it in another. Returns its URL.
    async fn store(&self, planned: &Layout, current: &Layout, object: Object) -> Result<String, Failure> {
        let mut stored = self.store_once(planned, current, object).await;
        if let Err(failure) = &mut stored
            && planned.prefix.keys().next().is_some()
        {
            failure.message.insert_str(0, PARTITIONED_OBJECT);
        }
        stored
    }

    async fn store_once(&self, planned: &Layout, current: &Layout, object: Object) -> Result<String, Failure> {
        if self.is_retry {
            let others = self.plan.later_buckets.iter().filter(|bucket| bucket.name != current.bucket.name);
            let others = others.map(|it| Bucket { name: it.name.clone(), kms_key_arn: it.kms_key_arn.clone() });
            let earlier: Vec<Bucket> = std::iter::once(planned.bucket.clone()).chain(others).collect();

            for bucket in &earlier {
                if self.firehose.buckets.contains(bucket, &object.key).await? {
                    return Ok(object_url(bucket, &object));
                }
            }
        }

        let url = object_url(&current.bucket, &object);
        self.firehose.buckets.put(&current.bucket, object).await.map(|()| url)
    }

    fn count(&self, volume: Volume) {
        add(&self.stats.delivered_records, volume.records);
        add(&self.stats.delivered_bytes, volume.bytes);
    }

    fn is_out_of_time(&self, task: &Task) -> bool {
        task.first_failure.is_some_and(|first| first.elapsed() >= self.current.retry_duration)
    }

    async fn send(
        &self,
        endpoint: &Endpoint,
        mut records: Vec<Record>,
        naming: Naming,
        task: &mut Task,
        memory: &mut Reservation<'_>,
    ) -> Result<(), Failure> {
        let mut all: Vec<Origin> = records.iter().map(|record| record.origin).collect();
        all.sort_unstable();
        if let Some(unsent) = &task.unsent {
            records.retain(|record| unsent.contains(&record.origin));
        }

        let failures = self.send_runs(endpoint, &records, memory).await;
        task.unsent = Some(Unsent::new(&all, failures.keys().map(|position| records[*position].origin)));

        let was_evicted = failures.values().any(|failure| failure.code == Code::Evicted);
        task.attempts += u32::from(!was_evicted);
        let has_failed = !failures.is_empty() && !was_evicted;
        if has_failed {
            task.first_failure.get_or_insert_with(Instant::now);
        }

        let is_final = has_failed && self.is_out_of_time(task);
        let (retried, rejected): (Vec<_>, Vec<_>) = failures.into_iter().partition(|(_, it)| it.retriable && !is_final);

        if let Some((_, last)) = rejected.last() {
            let errors = rejected.iter().map(|(position, failure)| {
                let record = &records[*position];
                record.clone().into_error(failure, task.attempts, Some(endpoint.error_details(&self.stream.id, record)))
            });
            let errors = errors.collect();
            let layout = self.current.s3.clone();
            let error_type = endpoint.error_type();

            // Another attempt may reject other records, so it must not replace this object.
            let naming = Naming { seed: uuid::Uuid::new_v4().to_string(), ..naming };
            let object = blocking(move || layout.errors(&naming, error_type, errors)).await??;
            self.firehose.buckets.put(&self.current.s3.bucket, object).await?;
            add(&self.stats.failed_records, rejected.len());
            task.gave_up = Some(Failure::clone(last));
            task.unsent = Some(Unsent::new(&all, retried.iter().map(|(position, _)| records[*position].origin)));
        }

        match retried.first() {
            Some((_, failure)) => Err(Failure::clone(failure)),
            None => Ok(()),
        }
    }

    /// Returns the failures by position. If the last record of a request is to be retried, no further one is sent.
    async fn send_runs(
        &self,
        endpoint: &Endpoint,
        records: &[Record],
        memory: &mut Reservation<'_>,
    ) -> BTreeMap<usize, Arc<Failure>> {
        let mut failures = BTreeMap::new();
        let mut first = 0;
        for run in runs(records, MAX_REQUEST_RECORDS, self.current.buffer_bytes) {
            self.tenure.confirm().await;
            let response = endpoint.send(&self.firehose.outbound, &self.stream.arn, &self.stream.id, run);
            let failed = match memory.wait_for(response, &self.stats.is_endpoint_slow).await.flatten() {
                Ok(failed) => failed.into_iter().map(|(index, failure)| (index, Arc::new(failure))).collect(),
                Err(failure) => Vec::from_iter((0..run.len()).zip(std::iter::repeat(Arc::new(failure)))),
            };

            let failed_bytes: usize = failed.iter().map(|(index, _)| run[*index].data.len()).sum();
            self.count(Volume { records: run.len() - failed.len(), bytes: Volume::of(run).bytes - failed_bytes });
            failures.extend(failed.into_iter().map(|(index, failure)| (first + index, failure)));
            first += run.len();

            if let Some(failure) = failures.get(&(first - 1)).filter(|failure| failure.retriable).cloned() {
                failures.extend((first..records.len()).map(|position| (position, failure.clone())));
                break;
            }
        }

        failures
    }

    async fn copy(
        &self,
        redshift: &Redshift,
        url: &str,
        volume: Volume,
        naming: &Naming,
        task: &mut Task,
    ) -> Result<(), Failure> {
        let copied = redshift.copy(&self.firehose.outbound, url).await;
        if copied.is_err() {
            task.first_failure.get_or_insert_with(Instant::now);
        }

        match copied {
            Ok(()) => self.count(volume),
            Err(failure) if self.is_out_of_time(task) => {
                let body = manifest(url).into();
                let manifest = Object { key: self.planned.s3.error_manifest_key(naming), body, content_encoding: None };
                self.firehose.buckets.put(&self.current.s3.bucket, manifest).await?;
                add(&self.stats.failed_records, volume.records);
                task.gave_up = Some(failure);
            }
            Err(failure) => return Err(failure),
        }

        Ok(())
    }
}

fn object_url(bucket: &Bucket, object: &Object) -> String {
    format!("s3://{}/{}", bucket.name, object.key)
}
