//! Producers that record the outcome of every send.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rdkafka::Offset;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};

use super::Cx;
use crate::checker::{History, Id, Outcome, Send};
use crate::raw::{Batch, Conn};

/// Maximum records in flight per producer.
const WINDOW: i32 = 1_000;
/// Longer than any fault, so that a record expires only if something is wrong.
const MESSAGE_TIMEOUT_MS: &str = "150000";
const FLUSH_TIMEOUT: Duration = Duration::from_secs(160);
const PAUSE: Duration = Duration::from_millis(20);
const NOT_ENOUGH_REPLICAS: i16 = 19;

/// The sends of one client, in order of their numbers.
type Sends = Arc<Mutex<Vec<Send>>>;

struct Acks {
    cx: Arc<Cx>,
    sends: Sends,
    fatal: AtomicBool,
}

impl rdkafka::ClientContext for Acks {
    fn error(&self, error: rdkafka::error::KafkaError, reason: &str) {
        if error.rdkafka_error_code() == Some(RDKafkaErrorCode::Fatal) {
            self.fatal.store(true, Ordering::Relaxed);
            self.cx.record_error(format!("fatal error of an idempotent producer: {reason}"));
        }
    }
}

impl ProducerContext for Acks {
    type DeliveryOpaque = Box<usize>;

    fn delivery(&self, result: &DeliveryResult<'_>, index: Box<usize>) {
        match result {
            Ok(message) => {
                // If a batch's response is lost, librdkafka infers its success from a later batch and reports no
                // offset.
                let offset = Some(message.offset()).filter(|offset| Offset::from_raw(*offset) != Offset::Invalid);
                let outcome = Outcome::Acknowledged { offset, at: self.cx.now() };
                self.sends.lock().unwrap_or_else(|e| e.into_inner())[*index].outcome = outcome;
                self.cx.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            // The outcome stays unknown: librdkafka does not report whether it sent the record.
            Err((error, message)) => {
                if !self.fatal.load(Ordering::Relaxed) {
                    let partition = message.partition();
                    self.cx.record_error(format!("a record of partition {partition} failed: {error}"));
                }
            }
        }
    }
}

/// Runs librdkafka's idempotent producer. After a fatal error, a new client continues under a new producer number.
pub fn idempotent(cx: &Arc<Cx>, _: u32) -> History {
    let mut history = History::default();
    while !cx.stop_producing.load(Ordering::Relaxed) {
        let sends = Sends::default();
        if let Err(e) = one_client(cx, &sends) {
            cx.record_error(format!("idempotent producer: {e:#}"));
        }
        history.sends.append(&mut sends.lock().unwrap_or_else(|e| e.into_inner()));
    }
    history
}

fn one_client(cx: &Arc<Cx>, sends: &Sends) -> anyhow::Result<()> {
    let acks = Acks { cx: cx.clone(), sends: sends.clone(), fatal: AtomicBool::new(false) };
    let mut config = cx.client();
    config.set("enable.idempotence", "true").set("acks", "all").set("linger.ms", "2");
    let producer: BaseProducer<Acks> =
        config.set("message.timeout.ms", MESSAGE_TIMEOUT_MS).create_with_context(acks)?;
    let fatal = || producer.context().fatal.load(Ordering::Relaxed);
    let (number, burst) = (cx.number(), (cx.load.rate * PAUSE.as_millis() as u32 / 1_000).max(1));
    let mut next = 0;
    while !cx.stop_producing.load(Ordering::Relaxed) && !fatal() {
        for _ in 0..burst {
            if producer.in_flight_count() >= WINDOW {
                break;
            }
            next = send_one(cx, &producer, sends, Id { producer: number, number: next });
        }
        producer.poll(PAUSE);
    }
    if !fatal() {
        producer.flush(FLUSH_TIMEOUT)?;
    }
    Ok(())
}

/// Enqueues one record and returns the next record's number.
fn send_one(cx: &Cx, producer: &BaseProducer<Acks>, sends: &Sends, id: Id) -> u64 {
    let partition = (id.number % cx.load.partitions as u64) as i32;
    let value = id.to_value();
    let index = id.number as usize;
    let record = BaseRecord::<(), [u8], Box<usize>>::with_opaque_to(&cx.load.topic, Box::new(index));
    // Record the send first, so that the log never has a record that the history lacks.
    let send = Send { id, partition, begun: cx.now(), outcome: Outcome::Unknown, resent: true };
    sends.lock().unwrap_or_else(|e| e.into_inner()).push(send);
    if producer.send(record.payload(&value).partition(partition)).is_ok() {
        return id.number + 1;
    }
    // The queue is full, so nothing was sent.
    sends.lock().unwrap_or_else(|e| e.into_inner()).pop();
    id.number
}

/// Sends each value once, one request at a time, and takes a new producer number after an unknown outcome. Every second
/// such producer writes to all of a leader's partitions per request, which are then acknowledged together.
pub fn single(cx: &Arc<Cx>, n: u32) -> History {
    let mut history = History::default();
    let mut id = Id { producer: cx.number(), number: 0 };
    let (home, several) = (n as i32 % cx.load.partitions, n % 2 == 1);
    let mut turn = n as usize;
    while !cx.stop_producing.load(Ordering::Relaxed) {
        std::thread::sleep(PAUSE);
        turn += 1;
        let Some((leader, led)) = cx.led_with(home, turn) else {
            continue;
        };
        let partitions = if several { led } else { vec![home] };
        let Ok(mut conn) = cx.connect(leader) else {
            continue;
        };
        while !cx.stop_producing.load(Ordering::Relaxed) {
            let sends = send_once(cx, &mut conn, &partitions, &mut id);
            let acknowledged = sends.iter().filter(|s| matches!(s.outcome, Outcome::Acknowledged { .. })).count();
            cx.acknowledged.fetch_add(acknowledged as u64, Ordering::Relaxed);
            if sends.iter().any(|send| send.outcome == Outcome::Unknown) {
                id = Id { producer: cx.number(), number: 0 };
            }
            let all = acknowledged == sends.len();
            history.sends.extend(sends);
            if !all {
                break;
            }
            std::thread::sleep(PAUSE);
        }
    }
    history
}

/// Sends one value to each partition in a single request.
fn send_once(cx: &Cx, conn: &mut Conn, partitions: &[i32], id: &mut Id) -> Vec<Send> {
    const STAMP: i64 = 1_700_000_000_000;
    let begun = cx.now();
    let mut sends = Vec::new();
    let mut batches = Vec::new();
    for partition in partitions {
        batches.push(Batch::of_values([id.to_value().as_slice()], STAMP).encode());
        sends.push(Send { id: *id, partition: *partition, begun, outcome: Outcome::Unknown, resent: false });
        id.number += 1;
    }
    let parts: Vec<(i32, &[u8])> = partitions.iter().copied().zip(batches.iter().map(|b| &b[..])).collect();
    let responses = conn.produce_all(&cx.load.topic, &parts, -1).unwrap_or_default();
    for (partition, response) in responses {
        if let Some(send) = sends.iter_mut().find(|send| send.partition == partition) {
            send.outcome = match response.error {
                0 => Outcome::Acknowledged { offset: Some(response.base_offset), at: cx.now() },
                NOT_ENOUGH_REPLICAS => Outcome::Failed,
                _ => Outcome::Unknown,
            };
        }
    }
    sends
}
