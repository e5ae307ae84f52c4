//! Transaction coordinator metrics.

use std::time::{Duration, Instant};

use millrace_core::Broker;

use super::exposition::Page;
use super::series::Series;

const OPEN: Series =
    Series::gauge("millrace_transactions_open", "Transactions that this broker coordinates and that are not complete.");
const OLDEST: Series = Series::gauge(
    "millrace_transaction_oldest_open_seconds",
    "Age of the oldest open transaction that this broker coordinates or has in a partition that it leads; 0 if there is none.",
);

pub fn collect(page: &mut Page<'_>, broker: &Broker) {
    let now_ms = broker.clock.now_ms();
    let mut open = 0u64;
    let mut oldest_ms = 0;
    // Partitions that are still loading count from the next scrape on.
    let _ = broker.coordinators.transactions.for_each(|_, txn| {
        if txn.state.is_open() {
            open += 1;
            oldest_ms = oldest_ms.max(if txn.start_ms < 0 { 0 } else { now_ms - txn.start_ms });
        }
    });

    page.one(&OPEN, open);
    page.one(&OLDEST, (oldest_ms as f64 / 1000.0).max(oldest_in_partitions(broker).as_secs_f64()));
}

/// Covers hanging transactions, which no coordinator knows. Record timestamps come from clients, so the age counts from
/// the first scrape that saw the transaction.
fn oldest_in_partitions(broker: &Broker) -> Duration {
    let mut seen = broker.metrics.open_transactions.lock();
    let now = Instant::now();
    // A copy's transactions belong to its source.
    let written = broker.replicas.partitions().into_iter().filter(|it| it.is_leader() && !it.is_read_only());
    let open = written.filter_map(|partition| {
        let key = partition.key();
        let offset = partition.log().first_open_txn()?;
        Some((key, seen.get(&key).copied().filter(|(known, _)| *known == offset).unwrap_or((offset, now))))
    });
    *seen = open.collect();
    seen.values().map(|(_, since)| now - *since).max().unwrap_or_default()
}
