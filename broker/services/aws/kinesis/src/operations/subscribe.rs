//! SubscribeToShard. Each event is the result of one long-polling fetch.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::stream;
use millrace_aws::{Call, Error, Response};
use millrace_aws_model::SmallText;
use millrace_aws_model::kinesis::{SubscribeToShardEvent, SubscribeToShardInput};
use millrace_http::{Holder, Reservation};
use millrace_security::Operation;
use tokio::time::{sleep, timeout};

use super::names::{self, ConsumerRef, stop_dry_run};
use super::shapes;
use crate::reader::{Cursor, MAX_RECORDS, Page, encoded_bytes};
use crate::service::{Kinesis, View};
use crate::stream::document_key;
use crate::subscriptions::Lease;
use crate::traffic::TokenBucket;

const LIFETIME: Duration = Duration::from_secs(5 * 60);
/// An idle shard sends an empty event this often.
const HEARTBEAT: Duration = Duration::from_secs(5);
const EVENT_BYTES: usize = 512 << 10;
/// A smaller event reserves no memory, so that slow subscribers never stop the others.
const SMALL_EVENT_BYTES: usize = 64 << 10;
/// The connection may still be sending one event while it holds the next.
const EVENT_COPIES: usize = 2;

struct Subscription {
    kinesis: Arc<Kinesis>,
    consumer: ConsumerRef,
    cursor: Cursor,
    lease: Lease,
    ends: Instant,
    /// Zero for the first event, and while the shard has more records.
    wait: Duration,
    /// Each consumer has its own rate.
    rate: TokenBucket,
    /// Held until the connection asks for the next event.
    reserved: Option<Reservation>,
    holder: Holder,
}

pub async fn subscribe(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: SubscribeToShardInput = call.decode()?;
    let consumer = ConsumerRef::parse(&input.consumer_arn)?;
    consumer.authorize(&call, Operation::Read)?;

    let shard = names::shard_id(&input.shard_id)?;
    let view = kinesis.local(&consumer.stream, |view| consumer.find(view).and(view.retained(shard)).map(drop)).await?;
    let cursor = Cursor::at(&kinesis, &view, shard, &input.starting_position).await?;
    stop_dry_run(input.dry_run)?;

    let lease = view.parsed.local.subscriptions.acquire(&consumer.name, shard.0).ok_or_else(|| {
        Error::in_use(format!("Consumer {} subscribed to {shard} less than 5 seconds ago.", consumer.name))
    })?;
    let ends = Instant::now() + LIFETIME;
    let rate = TokenBucket::for_reads();

    let subscription = Subscription {
        kinesis,
        consumer,
        cursor,
        lease,
        ends,
        wait: Duration::ZERO,
        rate,
        reserved: None,
        holder: call.holder(),
    };

    let events = stream::unfold(Some(subscription), |subscription| async {
        let mut subscription = subscription?;
        let event = subscription.next().await?;
        let continues = event.as_ref().is_ok_and(|event| event.child_shards.is_none());
        Some((event, continues.then_some(subscription)))
    });
    call.reply_with_events("SubscribeToShardEvent", events)
}

impl Subscription {
    /// `None` ends the subscription without an error, after which clients subscribe again.
    async fn next(&mut self) -> Option<Result<SubscribeToShardEvent, Error>> {
        self.reserved = None;
        let left = self.ends.checked_duration_since(Instant::now())?;
        let stop = self.kinesis.stop.clone();
        let replaced = self.lease.replaced.clone();
        tokio::select! {
            biased;
            () = stop.cancelled() => None,
            () = replaced.cancelled() => Some(Err(Error::in_use("A later subscription of this consumer took over."))),
            event = self.event(left) => Some(event),
        }
    }

    async fn event(&mut self, left: Duration) -> Result<SubscribeToShardEvent, Error> {
        let is_rate_limited = (self.kinesis.is_rate_limited)();
        if is_rate_limited {
            sleep(self.rate.take(0, Instant::now())).await;
        }

        let mut page = Page::default();
        let wait = std::mem::replace(&mut self.wait, HEARTBEAT).min(left);
        let start = self.cursor.clone();
        let mut view = self.read(&mut page, MAX_RECORDS, wait).await?;
        if let Some(limit) = self.reserve(&mut page).await {
            self.cursor = start;
            view = self.read(&mut page, limit, Duration::ZERO).await?;
        }
        if page.has_more {
            self.wait = Duration::ZERO;
        }

        let shard = self.cursor.shard;
        page.count(&view, shard);
        self.rate.take(if is_rate_limited { page.bytes } else { 0 }, Instant::now());
        Ok(SubscribeToShardEvent {
            millis_behind_latest: page.millis_behind(),
            continuation_sequence_number: (!page.is_last)
                .then(|| SmallText::new(view.sequence_before(shard, page.continuation))),
            child_shards: page.is_last.then(|| shapes::children(&view, shard)),
            records: page.records,
        })
    }

    /// Reserves memory for the page. If there is none, empties the page and returns how many records to send instead.
    async fn reserve(&mut self, page: &mut Page) -> Option<usize> {
        let memory = &self.kinesis.event_memory;
        let mut bytes = 0;
        let mut ends = Vec::new();
        for record in &page.records {
            bytes += encoded_bytes(record);
            ends.push(bytes);
        }
        if bytes <= SMALL_EVENT_BYTES {
            return None;
        }

        self.reserved = memory.try_reserve(&self.holder, bytes * EVENT_COPIES).ok();
        if self.reserved.is_some() {
            return None;
        }

        *page = Page::default();
        match ends.partition_point(|end| *end <= SMALL_EVENT_BYTES) {
            0 => {
                let permit = timeout(HEARTBEAT, memory.reserve(&self.holder, ends[0] * EVENT_COPIES)).await;
                self.reserved = permit.ok().and_then(Result::ok);
                Some(usize::from(self.reserved.is_some()))
            }
            small => Some(small),
        }
    }

    /// Starts again when the stream changes, because its shard may have closed, or the consumer may be gone.
    async fn read(&mut self, page: &mut Page, limit: usize, wait: Duration) -> Result<View, Error> {
        let mut images = self.kinesis.cluster.images();
        let key = document_key(&self.cursor.stream);
        loop {
            let view = self.cursor.view(&self.kinesis).await?;
            self.consumer.find(&view)?;
            let version = Some(view.parsed.version);
            let changed = async {
                images
                    .wait_for(|image| image.documents().get(&key).map(|document| document.version) != version)
                    .await
                    .is_ok()
            };

            tokio::select! {
                read = self.cursor.read(&self.kinesis, page, limit, EVENT_BYTES, wait) => return read,
                true = changed => {}
            }
        }
    }
}
