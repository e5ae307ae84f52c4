//! An ordinary client that works while others misbehave. The benchmark row `bystander` measures its latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use millrace_tests::raw::{Batch, Conn, FetchPart, ProducePart};

use crate::hostile::NO_RETENTION;

/// Pause between two round trips.
const PACE: Duration = Duration::from_millis(10);
/// The client makes this many round trips even if the others finish sooner.
const MIN_ROUND_TRIPS: i64 = 20;
const TOPIC: &str = "bystander";
const PARTITION: i32 = 0;

pub struct Bystander {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Bystander {
    /// Starts producing one record at a time and reading each back.
    pub fn start(mut conn: Conn) -> Bystander {
        conn.create_and_wait(TOPIC, 1, &[NO_RETENTION]).unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            for offset in (0..).take_while(|offset| *offset < MIN_ROUND_TRIPS || !stopped.load(Ordering::Relaxed)) {
                round_trip(&mut conn, offset);
                std::thread::sleep(PACE);
            }
        });
        Bystander { stop, thread }
    }

    /// Stops; fails if a round trip failed.
    pub fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("a round trip of the bystander failed");
    }
}

/// Appends one record and reads it back at the offset that was acknowledged.
fn round_trip(conn: &mut Conn, expected: i64) {
    let value = expected.to_be_bytes();
    let batch = Batch::of_values([value.as_slice()], 1_700_000_000_000).encode();
    let part = ProducePart { topic: TOPIC, partition: PARTITION, batch: &batch };
    let done = conn.produce(&part, -1).unwrap();
    assert_eq!((done.error, done.base_offset), (0, expected), "a record of another client");
    let part = FetchPart { topic: TOPIC, partition: PARTITION, offset: expected, max_bytes: 1 << 20 };
    let read = conn.fetch(&part, 1000).unwrap();
    assert_eq!(read.error, 0);
    assert!(read.records.windows(value.len()).any(|w| w == value), "the record at {expected} was not read back");
}
