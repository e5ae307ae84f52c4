//! Runs one delivery stream on its owner: scan, plan, deliver, commit.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use millrace_client::admin::status_text::redact_delivery_error;
use millrace_client::position::Position;
use millrace_delivery::failure::{Code, Failure, LastError};
use millrace_delivery::tenure::{Deposed, Tenure};
use millrace_delivery::topic::Topic;
use millrace_frontend::cluster::load;
use millrace_metadata::features::{LATER_BUCKETS, MILLRACE_VERSION};
use millrace_tasks::Backoff;
use tokio::sync::watch;
use tokio::time::sleep;

use super::attempt::{Attempt, Tasks};
use super::buffering::Limits;
use super::retention::{Retention, delete_before};
use super::scanner::Scanner;
use super::source::{check_bucket, source_of, trim, truncate};
use super::staging::stage;
use crate::config::pipeline::{Pipeline, Target};
use crate::documents::{Buffer, DeliveryStream, LaterBucket, Plan, Progress, STREAMS, SourceKind, Staged};
use crate::record::now_ms;
use crate::service::Firehose;
use crate::stats::{Stats, add};

const FIRST_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// While the error code stays the same, its message is stored and logged this often.
const ERROR_REFRESH: Duration = Duration::from_secs(60);

enum Stop {
    /// Another broker has taken over, or the delivery stream is deleted.
    Deposed,
    Failed(Failure),
}

impl<T: Into<Failure>> From<T> for Stop {
    fn from(failure: T) -> Stop {
        Stop::Failed(failure.into())
    }
}

/// The delivery stream's document, as of its version.
struct Configuration {
    version: u64,
    stream: DeliveryStream,
    pipeline: Arc<Pipeline>,
}

pub struct Worker {
    firehose: Arc<Firehose>,
    name: String,
    stats: Arc<Stats>,
    progress: Progress,
    tenure: Tenure,
    configuration: Option<Arc<Configuration>>,
    scanner: Scanner,
    retention: Retention,
    /// Buffers that are due and have no plan yet.
    due: Vec<Buffer>,
    tasks: Tasks,
    /// Whether some objects of the stored plan may exist.
    is_retry: bool,
    /// Why records of the current plan do not reach the destination, although the plan can be completed.
    setback: Option<Failure>,
    error_stored: Option<Instant>,
}

impl Worker {
    pub fn new(firehose: Arc<Firehose>, name: String, progress: Progress, tenure: Tenure) -> Worker {
        let mut positions = progress.positions();
        positions.extend(progress.plan.iter().flat_map(ends));
        Worker {
            stats: firehose.stats_of(&name),
            is_retry: progress.plan.is_some(),
            scanner: Scanner::new(positions),
            firehose,
            name,
            progress,
            tenure,
            configuration: None,
            retention: Retention::default(),
            due: Vec::new(),
            tasks: Tasks::new(),
            setback: None,
            error_stored: None,
        }
    }

    /// Returns once this broker no longer owns the delivery, or at a handover.
    pub async fn run(mut self) {
        let handover = self.tenure.handover.clone();
        let mut backoff = Backoff::new(FIRST_BACKOFF, MAX_BACKOFF);

        while !handover.is_cancelled() {
            let stepped = if self.sends_next() {
                Some(self.step().await)
            } else {
                handover.run_until_cancelled(self.step()).await
            };
            match stepped {
                Some(Ok(())) => backoff.reset(),
                Some(Err(Stop::Deposed)) | None => return,
                Some(Err(Stop::Failed(failure))) => {
                    if matches!(handover.run_until_cancelled(self.recover(&failure)).await, Some(Err(Stop::Deposed))) {
                        return;
                    }
                    handover.run_until_cancelled(sleep(backoff.next_delay())).await;
                }
            }
        }
    }

    /// Whether the next step makes requests whose order matters. The next owner repeats an upload without harm.
    fn sends_next(&mut self) -> bool {
        self.progress.plan.is_some()
            && self.configuration().is_ok_and(|it| !matches!(it.pipeline.target, Target::S3(_)))
    }

    async fn step(&mut self) -> Result<(), Stop> {
        let configuration = self.configuration()?;

        if self.progress.error.as_ref().is_some_and(|error| error.code == Code::SourceUnavailable) {
            self.check_source(&configuration.stream).await?;
        }

        if self.progress.plan.is_some() {
            self.deliver(&configuration).await
        } else if !self.due.is_empty() {
            self.plan(&configuration).await
        } else {
            self.scan(&configuration).await
        }
    }

    /// A retry that waited for the bucket would hold memory that other deliveries need.
    async fn check_source(&mut self, stream: &DeliveryStream) -> Result<(), Failure> {
        let buffers = match &self.progress.plan {
            Some(plan) if plan.staged.is_some() => return Ok(()),
            Some(plan) => &plan.source,
            None => &self.due,
        };
        if buffers.is_empty() {
            return Ok(());
        }
        check_bucket(&source_of(&self.firehose.scans, stream)?, buffers).await
    }

    fn configuration(&mut self) -> Result<Arc<Configuration>, Stop> {
        let image = self.firehose.cluster.image();
        let version = image.documents().get(&format!("{STREAMS}{}", self.name)).ok_or(Stop::Deposed)?.version;
        if let Some(known) = self.configuration.as_ref().filter(|known| known.version == version) {
            return Ok(known.clone());
        }
        let loaded = load::<DeliveryStream>(&image, STREAMS, &self.name)?;
        let (stream, _) = loaded.filter(|(stream, _)| stream.id == self.progress.stream_id).ok_or(Stop::Deposed)?;
        let pipeline =
            Pipeline::new(&self.firehose.decrypt(&stream.destination, &stream.id)?, &stream.name, stream.version)?;
        Ok(self.configuration.insert(Arc::new(Configuration { version, stream, pipeline: Arc::new(pipeline) })).clone())
    }

    async fn scan(&mut self, Configuration { stream, pipeline, .. }: &Configuration) -> Result<(), Stop> {
        match self.scanner.scan(&self.firehose, stream, Limits::of(pipeline, &self.firehose.memory)).await {
            Ok(()) if self.progress.error.as_ref().is_some_and(|error| error.code == Code::SourceUnavailable) => {
                self.progress.error = None;
                self.save().await?;
            }
            Ok(()) => {}
            Err(failure) => {
                self.report(&failure).await?;
                if is_loss(&failure) {
                    self.setback = Some(failure);
                }
            }
        }

        let due = self.scanner.take(stream, pipeline).map(|buffers| self.due = buffers);
        self.publish();
        if let Err(pause) = due {
            if let Some((topic, delivered)) = self.own_source(stream) {
                self.retention.release_if_due(&topic, delivered).await;
            }
            sleep(pause).await;
        }
        Ok(())
    }

    /// Does all that could differ on a retry, and stores the result.
    async fn plan(&mut self, Configuration { stream, pipeline, .. }: &Configuration) -> Result<(), Stop> {
        let schema = match &pipeline.target {
            Target::S3(Some(conversion)) => conversion.fetch_schema(&self.firehose.outbound).await?,
            _ => None,
        };

        let firehose = self.firehose.clone();
        let stats = self.stats.clone();
        let due = self.due.clone();
        let (retried, mut retries) = watch::channel(None);
        let mut staging = pin!(stage(&firehose, stream, pipeline, &due, &stats, &retried));
        let mut images = firehose.cluster.images();
        let mut has_failed = false;

        // A function's retries can take half an hour, so they are reported, and an update ends them.
        let (staged, failure) = loop {
            tokio::select! {
                biased;
                Ok(()) = images.changed(), if has_failed => {}
                Ok(()) = retries.changed() => {
                    has_failed = true;
                    let failure = retries.borrow_and_update().clone();
                    if let Some(failure) = &failure {
                        self.report(failure).await?;
                    }
                }
                staged = &mut staging => break staged?.unzip(),
            }

            if self.configuration()?.stream.version != stream.version {
                return Ok(());
            }
        };
        self.setback = failure.flatten().or(self.setback.take());

        self.progress.plan = Some(Plan {
            id: uuid::Uuid::new_v4().simple().to_string(),
            version: stream.version,
            destination: stream.destination.clone(),
            source: std::mem::take(&mut self.due),
            staged,
            schema,
            later_buckets: Vec::new(),
        });

        self.tasks = Tasks::new();
        self.is_retry = false;
        self.save().await
    }

    async fn deliver(&mut self, Configuration { stream, pipeline, .. }: &Configuration) -> Result<(), Stop> {
        let Some(plan) = &self.progress.plan else { return Ok(()) };
        if plan.staged.as_ref().is_some_and(|staged| self.staging_topic(staged).is_none()) {
            // An operator deleted the staging topic. The source still has the records.
            self.due = self.progress.plan.take().map(|plan| plan.source).unwrap_or_default();
            return Ok(());
        }

        let planned =
            if plan.version == stream.version { pipeline.clone() } else { Arc::new(self.planned(plan, stream)?) };
        self.note_buckets(&planned, pipeline).await?;

        let Some(plan) = &self.progress.plan else { return Ok(()) };
        let is_retry = std::mem::replace(&mut self.is_retry, true);
        let firehose = &*self.firehose;
        let stats = &*self.stats;
        let tenure = &self.tenure;
        let attempt = Attempt { firehose, tenure, stream, stats, plan, planned: &planned, current: pipeline, is_retry };

        // During a backlog, the next plan's records are measured while this one's uploads wait.
        let limits = Limits::of(pipeline, &firehose.memory);
        let (delivered, ()) =
            tokio::join!(attempt.run(&mut self.tasks), self.scanner.scan_ahead(firehose, stream, limits));
        delivered?;
        self.commit(stream).await
    }

    /// Stores the buckets that an update has named. After another update, a retry must look for objects there too.
    async fn note_buckets(&mut self, planned: &Pipeline, current: &Pipeline) -> Result<(), Stop> {
        let is_enabled = self.firehose.cluster.image().level(MILLRACE_VERSION) >= LATER_BUCKETS;
        let Some(plan) = self.progress.plan.as_mut().filter(|_| is_enabled) else { return Ok(()) };
        let known = plan.later_buckets.len();

        let backups = planned.backup.as_ref().zip(current.backup.as_ref());
        for (planned, current) in backups.into_iter().chain([(&planned.s3, &current.s3)]) {
            let bucket =
                LaterBucket { name: current.bucket.name.clone(), kms_key_arn: current.bucket.kms_key_arn.clone() };
            if bucket.name != planned.bucket.name && !plan.later_buckets.contains(&bucket) {
                plan.later_buckets.push(bucket);
            }
        }

        if plan.later_buckets.len() > known { self.save().await } else { Ok(()) }
    }

    /// The pipeline of a plan that an update has overtaken. Its master key may be gone, but the current version's
    /// credentials replace its own anyway.
    fn planned(&self, plan: &Plan, stream: &DeliveryStream) -> Result<Pipeline, Failure> {
        let destination = self.firehose.decrypt(&plan.destination, &stream.id).or_else(|failure| {
            let current = self.firehose.decrypt(&stream.destination, &stream.id)?;
            plan.destination.without_secrets().with_recipient_of(current).ok_or(failure)
        })?;
        Ok(Pipeline::new(&destination, &stream.name, plan.version)?)
    }

    async fn commit(&mut self, stream: &DeliveryStream) -> Result<(), Stop> {
        let Some(plan) = self.progress.plan.take() else { return Ok(()) };
        self.progress.set_positions(ends(&plan));
        match self.tasks.values_mut().find_map(|task| task.gave_up.take()).or(self.setback.take()) {
            Some(failure) => _ = self.note(&failure),
            None if self.progress.error.take().is_some() => tracing::info!(stream = self.name, "delivery resumed"),
            None => {}
        }

        self.save().await?;
        self.publish();
        if let Some((topic, delivered)) = self.own_source(stream) {
            self.retention.release(&topic, delivered).await;
        }
        if let Some(staged) = &plan.staged
            && let Some(topic) = self.staging_topic(staged)
            && let Some(last) = staged.buffers.last().and_then(|buffer| buffer.ranges.last())
        {
            delete_before(&topic, last.end()).await;
        }
        Ok(())
    }

    /// The topic of a DirectPut stream, and its first undelivered offset.
    fn own_source(&self, stream: &DeliveryStream) -> Option<(Topic, Position)> {
        let delivered =
            self.progress.offsets.get(&0).filter(|_| matches!(stream.source.kind, SourceKind::DirectPut(_)))?;
        Some((source_of(&self.firehose.cluster, stream).ok()?, self.progress.epochs.position(0, *delivered)))
    }

    fn staging_topic(&self, staged: &Staged) -> Option<Topic> {
        let topic = Topic { cluster: self.firehose.cluster.clone(), id: staged.topic.parse().ok()? };
        topic.image().is_ok().then_some(topic)
    }

    /// Reports a failed step, and gives up on records that no longer exist.
    async fn recover(&mut self, failure: &Failure) -> Result<(), Stop> {
        self.report(failure).await?;
        let configuration = self.configuration()?;
        let source = source_of(&self.firehose.cluster, &configuration.stream)?;
        self.scanner.ends.extend(source.ends().await);
        self.publish();
        if !is_loss(failure) {
            return Ok(());
        }

        self.setback = Some(failure.clone());
        truncate(&source, &mut self.due).await?;
        trim(&source, &mut self.due).await?;
        let Some(mut plan) = self.progress.plan.clone() else { return Ok(()) };

        truncate(&source, &mut plan.source).await?;
        let is_source_trimmed = trim(&source, &mut plan.source).await?;
        if let Some(staged) = &mut plan.staged
            && let Some(topic) = self.staging_topic(staged)
            && (truncate(&topic, &mut staged.buffers).await? | trim(&topic, &mut staged.buffers).await?)
            && !is_source_trimmed
        {
            // A restore or an election has removed staged records, but the source still has them.
            self.progress.plan = None;
            self.due = plan.source;
            self.setback = None;
            return self.save().await;
        }

        // A former owner also finds its records deleted. It fails to store the shorter plan.
        self.progress.plan = Some(plan);
        self.tasks.clear();
        self.save().await
    }

    async fn report(&mut self, failure: &Failure) -> Result<(), Stop> {
        if self.note(failure) { self.save().await } else { Ok(()) }
    }

    /// Counts a failure. Returns whether the progress document needs to be stored.
    fn note(&mut self, failure: &Failure) -> bool {
        add(&self.stats.errors, 1);
        let previous = self.progress.error.as_ref();
        let is_recent = self.error_stored.is_some_and(|stored| stored.elapsed() < ERROR_REFRESH);
        if is_recent && previous.is_some_and(|error| error.code == failure.code) {
            return false;
        }
        let code = failure.code.to_string();
        tracing::warn!(
            stream = self.name,
            "delivery failed: {code}: {}",
            redact_delivery_error(&code, &failure.message)
        );
        let since = previous.map_or_else(now_ms, |error| error.since);
        self.progress.error = Some(LastError { code: failure.code.clone(), message: failure.message.clone(), since });
        self.error_stored = Some(Instant::now());
        true
    }

    /// Stores the progress. Nothing else may happen until the outcome is known.
    async fn save(&mut self) -> Result<(), Stop> {
        let on_rejection = || self.stats.is_failing.store(true, Ordering::Relaxed);
        self.tenure.store(&self.progress, on_rejection).await.map_err(|Deposed| Stop::Deposed)
    }

    fn publish(&self) {
        let buffers = self.progress.plan.iter().flat_map(|plan| &plan.source).chain(&self.due);
        let oldest = buffers.filter_map(|buffer| buffer.oldest).chain(self.scanner.oldest()).min();
        self.stats.oldest_arrival.store(oldest.unwrap_or_default(), Ordering::Relaxed);
        self.stats.lag.store(self.progress.lag(&self.scanner.ends), Ordering::Relaxed);
        self.stats.is_failing.store(self.progress.error.is_some(), Ordering::Relaxed);
    }
}

/// The offsets that follow the plan's ranges, in the order of the scan.
fn ends(plan: &Plan) -> impl Iterator<Item = (i32, Position)> {
    plan.source.iter().flat_map(|buffer| &buffer.ranges).map(|range| (range.partition, range.end()))
}

fn is_loss(failure: &Failure) -> bool {
    matches!(failure.code, Code::RecordsExpired | Code::Truncated)
}
