//! Samples requests for tracing and queues them for the exporter.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use millrace_net::{Conn, Spent};
use parking_lot::Mutex;

/// Requests that wait to be sent. Further ones are not traced.
const QUEUE: usize = 4096;

/// Chooses requests, and keeps what is known of them until it is sent.
#[derive(Debug, Default)]
pub struct Tracer {
    /// Requests are chosen by a random number up to this one; 0 for none.
    border: AtomicU64,
    queue: Mutex<Vec<Traced>>,
}

/// A request that was answered.
#[derive(Debug, Clone, PartialEq)]
pub struct Traced {
    pub spent: Spent,
    /// Whether a follower sent it.
    pub follows: bool,
    pub client: SocketAddr,
    pub ended: SystemTime,
}

impl Tracer {
    /// This share of the requests from now on; what waits is dropped if it is none.
    pub fn choose(&self, share: f64) {
        // As a whole number, which ends at the largest.
        self.border.store((share * u64::MAX as f64) as u64, Ordering::Relaxed);
        if share == 0.0 {
            *self.queue.lock() = Vec::new();
        }
    }

    /// A request is answered now. Costs next to nothing if it is not chosen.
    #[inline]
    pub fn served(&self, conn: &Conn, spent: &Spent) {
        let border = self.border.load(Ordering::Relaxed);
        if border > 0 && rand::random::<u64>() <= border {
            let follows = conn.follows();
            self.keep(Traced { spent: *spent, follows, client: conn.peer_addr, ended: SystemTime::now() });
        }
    }

    fn keep(&self, traced: Traced) {
        let mut queue = self.queue.lock();
        if queue.len() < QUEUE {
            queue.push(traced);
        }
    }

    /// What was chosen since the last time.
    pub fn take(&self) -> Vec<Traced> {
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
        let spent = Spent { api_key: PRODUCE, queue_us: 1, local_us: 2, remote_us: 3, response_us: 4, total_us: 10 };
        (0..times).for_each(|_| tracer.served(&conn, &spent));
        tracer.take().len()
    }

    #[test]
    fn as_many_are_traced_as_shall_be_and_as_fit() {
        let tracer = Tracer::default();
        assert_eq!(serve(&tracer, 100), 0);
        tracer.choose(1.0);
        assert_eq!((serve(&tracer, 100), serve(&tracer, QUEUE + 1)), (100, QUEUE));
        tracer.choose(0.1);
        let some = serve(&tracer, 10_000);
        assert!((800..1200).contains(&some), "{some}");
        tracer.choose(0.0);
        assert_eq!(serve(&tracer, 100), 0);
    }
}
