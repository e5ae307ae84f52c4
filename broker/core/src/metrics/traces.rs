//! Samples requests for tracing and queues them for the exporter.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use millrace_net::{Conn, RequestTiming};
use parking_lot::Mutex;

/// Samples are dropped while the queue is full.
const MAX_QUEUED: usize = 4096;

#[derive(Debug, Default)]
pub struct Tracer {
    /// A request is sampled if a random number is at most this. 0 disables sampling.
    threshold: AtomicU64,
    queue: Mutex<Vec<TracedRequest>>,
}

/// A completed request that was sampled.
#[derive(Debug, Clone, PartialEq)]
pub struct TracedRequest {
    pub spent: RequestTiming,
    /// Whether a follower sent it.
    pub from_follower: bool,
    pub client: SocketAddr,
    pub ended: SystemTime,
}

impl Tracer {
    /// Sets the fraction of requests to sample. Zero also discards the queue.
    pub fn set_sample_ratio(&self, ratio: f64) {
        // The cast saturates at `u64::MAX`.
        self.threshold.store((ratio * u64::MAX as f64) as u64, Ordering::Relaxed);
        if ratio == 0.0 {
            *self.queue.lock() = Vec::new();
        }
    }

    /// Samples a request that has just completed. Nearly free if the request is not selected.
    #[inline]
    pub fn sample(&self, conn: &Conn, spent: &RequestTiming) {
        let threshold = self.threshold.load(Ordering::Relaxed);
        if threshold > 0 && rand::random::<u64>() <= threshold {
            let from_follower = conn.is_follower();
            let client = conn.peer_addr;
            self.enqueue(TracedRequest { spent: *spent, from_follower, client, ended: SystemTime::now() });
        }
    }

    fn enqueue(&self, traced: TracedRequest) {
        let mut queue = self.queue.lock();
        if queue.len() < MAX_QUEUED {
            queue.push(traced);
        }
    }

    /// Drains the queue.
    pub fn take(&self) -> Vec<TracedRequest> {
        std::mem::take(&mut *self.queue.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCE: i16 = 0;

    fn serve(tracer: &Tracer, times: usize) -> usize {
        let address = "127.0.0.1:9".parse().unwrap();
        let conn = Conn::plaintext(1, "PLAINTEXT".into(), address, address);
        let spent =
            RequestTiming { api_key: PRODUCE, queue_us: 1, local_us: 2, remote_us: 3, response_us: 4, total_us: 10 };
        (0..times).for_each(|_| tracer.sample(&conn, &spent));
        tracer.take().len()
    }

    #[test]
    fn samples_at_the_ratio_up_to_the_queue_limit() {
        let tracer = Tracer::default();
        assert_eq!(serve(&tracer, 100), 0);
        tracer.set_sample_ratio(1.0);
        assert_eq!((serve(&tracer, 100), serve(&tracer, MAX_QUEUED + 1)), (100, MAX_QUEUED));
        tracer.set_sample_ratio(0.1);
        let sampled = serve(&tracer, 10_000);
        assert!((800..1200).contains(&sampled), "{sampled}");
        tracer.set_sample_ratio(0.0);
        assert_eq!(serve(&tracer, 100), 0);
    }
}
