//! Which fetch gets records. Kafka 4.3.1 behaves the same.

use std::sync::mpsc;

use anyhow::Result;
use millrace_tests::cluster::share_consumer::ACCEPT;

use super::{TIMEOUT, consumer, produce, range, start, wait_for_start_offsets};

#[test]
fn a_fetch_of_no_bytes_acquires_nothing() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    produce(&mut cluster, 0, 0..10)?;
    let mut consumer = consumer(&cluster, "a")?;
    for (max_bytes, expected) in [(0, vec![]), (-1, vec![]), (1, vec![range(0, 9, 1)])] {
        consumer.request.max_bytes = max_bytes;
        assert_eq!(consumer.fetch(&[], ACCEPT)?, expected, "{max_bytes} bytes");
    }
    Ok(())
}

#[test]
fn waiting_fetches_take_turns() -> Result<()> {
    const CONSUMERS: usize = 4;
    const RECORDS: i64 = 32;
    let mut cluster = start(1, 1, &[])?;
    let (served, deliveries) = mpsc::channel();

    // A fetch begins to wait once its acknowledgement is committed, which the test can observe.
    let mut order = Vec::new();
    let mut consumers = Vec::new();
    for number in 0..CONSUMERS {
        let mut consumer = consumer(&cluster, &number.to_string())?;
        consumer.read(0..1);
        produce(&mut cluster, 0, 0..1)?;
        consumers.push((consumer.fetch(&[], ACCEPT)?, consumer));
    }
    for (number, (mut acquired, mut consumer)) in consumers.into_iter().enumerate() {
        let served = served.clone();
        // Ends with the broker's connection.
        std::thread::spawn(move || {
            while let Ok(next) = consumer.fetch(&acquired, ACCEPT) {
                acquired = next;
                if !acquired.is_empty() && served.send(number).is_err() {
                    return;
                }
            }
        });
        wait_for_start_offsets(&mut cluster, number as i64 + 1)?;
        order.push(number);
    }

    for offset in CONSUMERS as i64..RECORDS {
        produce(&mut cluster, 0, 0..1)?;
        order.push(deliveries.recv_timeout(TIMEOUT)?);
        wait_for_start_offsets(&mut cluster, offset + 1)?;
    }

    // On a loaded machine, a fetch may begin to wait a whole round late. That moves up to two consumers.
    let out_of_turn = order.windows(CONSUMERS + 1).filter(|round| round[0] != round[CONSUMERS]).count();
    assert!(out_of_turn <= CONSUMERS, "{order:?}");
    Ok(())
}
