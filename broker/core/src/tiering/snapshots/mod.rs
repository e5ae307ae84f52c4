//! Writes snapshots of the metadata to the bucket, at most one per upload interval.
//!
//! A whole snapshot has a consistent cut, and waits until that is uploaded. Sweeps and the lease need regular snapshots,
//! so partial ones are written during a long wait, and whenever no cut can be taken.

mod credentials;
mod positions;
mod write;

use std::time::Duration;

use futures::future::join_all;
use millrace_metadata::Image;
use millrace_tiering::cut::{self, Cut, Ends};
use millrace_tiering::{Activity, Host, TieringError, claim, lease, snapshots};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::positions::{Coordinator, CutError, Positions, has_transactions};
use self::write::{Written, write};
use super::context::Context;

/// How often a waiting cut looks for new heads in each upload interval.
const CHECKS_PER_INTERVAL: u32 = 50;
/// A cut waits for the longest transaction, and for this many upload intervals.
const EXTRA_INTERVALS: u32 = 4;
const MIN_WAIT: Duration = Duration::from_secs(10);
/// An operator is warned once the snapshots have been partial for this long.
const PARTIAL_WARNING: Duration = Duration::from_secs(300);
/// How long a stopping broker waits for its last snapshot, and between its attempts.
const STOP_TIMEOUT: Duration = Duration::from_secs(6);
const STOP_POLL: Duration = Duration::from_millis(20);
const POLLS_PER_UPLOAD: u32 = 25;
/// After this long, the last snapshot leaves out the uploads that are behind.
const STOP_UPLOAD_WAIT: Duration = Duration::from_secs(4);
/// Below min ISR, the last writes are never committed.
const STOP_COMMIT_WAIT: Duration = Duration::from_secs(1);

pub async fn run(cx: Context) {
    let mut task = Task::new(cx);

    loop {
        let started = Instant::now();
        match task.snapshot().await {
            // The broker reports a missing controller itself.
            Ok(()) | Err(TieringError::Controller(_) | TieringError::Interrupted) => {}
            Err(error) => task.cx.tiering.status.fail(Activity::Snapshot, &error, task.cx.now_ms()),
        }

        // A pause interrupts retention and eviction, so it must not meet them in every interval.
        let interval = task.cx.upload_interval();
        sleep_until(started + interval).await;
        sleep(interval.mul_f64(rand::random_range(0.0..0.1))).await;
    }
}

/// Has all brokers upload at once, and writes a whole snapshot.
pub async fn write_last(cx: Context) {
    let mut task = Task::new(cx);

    let why = match timeout(STOP_TIMEOUT, task.last_snapshot()).await {
        Ok(Ok(())) => {
            return tracing::info!(
                "the bucket has a snapshot from this stop; it lacks the writes that were accepted afterwards"
            );
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => {
            "a broker or the controller is down, a transaction is open, or an upload is behind or fails".to_owned()
        }
    };
    tracing::info!(why, "stopping without a last snapshot in the bucket");
}

/// Refuses the writes that no snapshot would have, and waits until the earlier ones are committed.
async fn end_writes(cx: &Context) {
    let leaders = cx.run(async |cx| cx.broker.replicas.end_writes()).await;
    join_all(leaders.iter().map(|(partition, end)| partition.committed(end - 1, STOP_COMMIT_WAIT))).await;
}

struct Task {
    cx: Context,
    coordinator: Coordinator,
    lease: lease::Timer,
    /// The first partial snapshot after the last whole one.
    partial_since: Option<Instant>,
    /// The last cut gave up on an upload.
    has_backlog: bool,
}

impl Task {
    fn new(cx: Context) -> Task {
        Task {
            coordinator: Coordinator::new(cx.broker.clone()),
            cx,
            lease: lease::Timer::default(),
            partial_since: None,
            has_backlog: false,
        }
    }

    async fn snapshot(&mut self) -> Result<(), TieringError> {
        let cx = self.cx.clone();
        self.lease.observe(&cx, cx.broker.clock.monotonic_ms());
        let Some(claim) = cx.open_claim().filter(|_| self.lease.may_renew(&cx)) else {
            self.partial_since = None;
            return Ok(());
        };
        // A cluster that has lost the bucket must not pause its clients.
        cx.run(async move |cx| claim::verify(&*cx.tiering.objects.bucket, claim).await).await?;
        if !cx.maintains_bucket() || !lease::is_renewed_since_start(&cx) {
            cx.run(async move |cx| lease::renew(cx, claim).await).await?;
        }

        match self.take_cut().await {
            Ok((cut, time_ms)) => self.complete(cut, time_ms).await,
            Err(why) => self.write_partial(&why.to_string()).await,
        }
    }

    /// Brokers that stop together disturb each other's cuts, so a snapshot of any of them counts.
    async fn last_snapshot(&mut self) -> Result<(), TieringError> {
        let upload_deadline = Instant::now() + STOP_UPLOAD_WAIT;
        let cx = self.cx.clone();
        let claim = cx.claim().ok_or(TieringError::Unclaimed)?;
        cx.run(async move |cx| claim::verify(&*cx.objects().bucket, claim).await).await?;

        end_writes(&cx).await;
        let stop_ms = cx.now_ms();
        let index = cx.image().index;

        loop {
            if let Some((cut, time_ms)) = self.uploaded_cut(upload_deadline).await {
                self.write_cut(cut, time_ms).await?;
            }

            let mut stored = cx.run(async |cx| snapshots::list(&*cx.objects().bucket).await).await?;
            stored.retain(|id| id.incarnation == claim.generation.incarnation && !id.is_partial);
            if stored.iter().any(|id| id.index >= index && id.time_ms >= stop_ms) {
                return Ok(());
            }
            sleep(STOP_POLL * rand::random_range(5..20)).await;
        }
    }

    /// `None` if the cut must be taken again.
    async fn uploaded_cut(&mut self, upload_deadline: Instant) -> Option<(Cut, i64)> {
        let (mut cut, time_ms) = self.take_cut().await.ok()?;

        let mut transaction_ends = None;
        for poll in 0.. {
            let Some(partition) = cut.awaited() else { break };
            let is_late = poll >= POLLS_PER_UPLOAD && Instant::now() >= upload_deadline;
            if is_late && !self.awaits_transaction(&cut, &mut transaction_ends).await {
                tracing::info!(partition, "the last snapshot lacks records whose upload is behind");
                break;
            }
            // Again, because a transaction may have ended.
            if poll % POLLS_PER_UPLOAD == 0 {
                self.coordinator.request_uploads().await;
            }
            sleep(STOP_POLL).await;
            cut = self.cx.run(async move |cx| cut.observe(&cx.image()).map(|()| cut)).await.ok()?;
        }
        Some((cut, time_ms))
    }

    /// Returns the cut and its wall-clock time.
    async fn take_cut(&mut self) -> Result<(Cut, i64), CutError> {
        let Positions { image, ends, time_ms } = self.coordinator.consistent().await?;

        let cut =
            self.cx.run(async move |cx| Cut::new(image.clone(), ends, |topic| is_delayed(cx, &image, topic))).await?;
        Ok((cut, time_ms))
    }

    /// Waits for the uploads, and writes the snapshot.
    async fn complete(&mut self, mut cut: Cut, time_ms: i64) -> Result<(), TieringError> {
        let cx = self.cx.clone();
        let interval = cx.upload_interval();
        let started = Instant::now();
        let mut transaction_ends = None;
        let mut partial_due = started + interval * 3 / 2;
        let mut seen = cut.image().index;

        while let Some(awaited) = cut.awaited()
            && self.keeps_waiting(&cut, started.elapsed(), &mut transaction_ends).await
        {
            if !cx.maintains_bucket() {
                return Ok(());
            }
            if Instant::now() >= partial_due {
                self.write_partial(&format!("{awaited} has an open transaction, or its upload is behind")).await?;
                partial_due = Instant::now() + interval;
            }

            sleep(interval / CHECKS_PER_INTERVAL).await;
            let image = cx.broker.image();
            if std::mem::replace(&mut seen, image.index) != image.index {
                match cx.run(async move |_| cut.observe(&image).map(|()| cut)).await {
                    Ok(observed) => cut = observed,
                    Err(why) => return self.write_partial(&why.to_string()).await,
                }
            }
        }

        self.has_backlog = cut.awaited().is_some();
        let written = self.write_cut(cut, time_ms).await?;
        self.report(
            written,
            "a restored partition or one of __transaction_state has no leader, or its upload is behind",
        );
        Ok(())
    }

    /// Without a transaction to tear, a partition whose upload is behind must not hold back the others.
    async fn keeps_waiting(&self, cut: &Cut, waited: Duration, transaction_ends: &mut Option<Ends>) -> bool {
        let interval = self.cx.upload_interval();
        let upload_wait = if self.has_backlog { interval * 3 / 2 } else { MIN_WAIT.max(interval * EXTRA_INTERVALS) };
        if waited < upload_wait {
            return true;
        }

        let transaction_ms = self.cx.broker.config.current().transactions.max_timeout_ms.unsigned_abs();
        let transaction_wait = Duration::from_millis(transaction_ms.into()) + interval * EXTRA_INTERVALS;
        waited < transaction_wait && self.awaits_transaction(cut, transaction_ends).await
    }

    /// Asks the leaders once for each cut, and keeps their response in `transaction_ends`.
    async fn awaits_transaction(&self, cut: &Cut, transaction_ends: &mut Option<Ends>) -> bool {
        if !has_transactions(cut.image()) {
            return false;
        }

        if transaction_ends.is_none() {
            *transaction_ends = Some(self.coordinator.transaction_ends(cut.image()).await);
        }
        transaction_ends.as_ref().is_some_and(|ends| cut.awaits_transaction(ends))
    }

    /// Writes what the cut has covered so far.
    async fn write_cut(&self, cut: Cut, time_ms: i64) -> Result<Option<Written>, TieringError> {
        let unreported = self.coordinator.unreported(cut.image(), cut.ends()).await;
        self.cx.run(async move |cx| write(cx, cut.image(), unreported, cut.restorable(time_ms), time_ms).await).await
    }

    /// `why` there is no whole snapshot.
    async fn write_partial(&mut self, why: &str) -> Result<(), TieringError> {
        tracing::debug!(why, "writing a partial snapshot");
        let Positions { image, ends, time_ms } = self.coordinator.latest().await;
        let unreported = self.coordinator.unreported(&image, &ends).await;

        let written = self
            .cx
            .run(async move |cx| write(cx, &image, unreported, cut::partial(&image, &ends, time_ms), time_ms).await)
            .await?;
        self.report(written, why);
        Ok(())
    }

    fn report(&mut self, written: Option<Written>, why_partial: &str) {
        let Some(Written { is_partial, mut warnings }) = written else { return };
        self.partial_since = if is_partial { Some(self.partial_since.unwrap_or_else(Instant::now)) } else { None };

        if self.partial_since.is_some_and(|since| since.elapsed() >= PARTIAL_WARNING) {
            let seconds = PARTIAL_WARNING.as_secs();
            warnings.push(format!("the snapshots have had no consistent cut for over {seconds} s: {why_partial}"));
        }
        if warnings.is_empty() {
            self.cx.tiering.status.clear(Activity::Snapshot);
        } else {
            self.cx.tiering.status.fail_with_text(Activity::Snapshot, &warnings.join("; "), self.cx.now_ms());
        }
    }
}

fn is_delayed(cx: &Context, image: &Image, topic: &str) -> bool {
    let config = cx.broker.config.topic_config(image, topic);
    config.remote.is_copy_disabled || config.remote.copy_lag(config.retention()).is_some()
}
