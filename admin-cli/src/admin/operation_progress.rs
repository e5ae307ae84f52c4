//! Tracks an operation's progress until it ends.

use std::time::{Duration, Instant};

use millrace_client::Client;

use super::operations::{Operation, operations};
use super::replica_sizes::{Sizes, left_behind};
use crate::command::Cx;
use crate::connection::Outage;
use crate::error::Error;
use crate::output::Progress;
use crate::timestamp::now_ms;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long an operation may stall before the reason is shown.
const STALL_NOTICE_DELAY: Duration = Duration::from_secs(5);
/// The interval over which the copy rate is sampled.
const SAMPLE: Duration = Duration::from_secs(1);

/// When the operation stalled, and the last reason shown.
struct Stall {
    since: Instant,
    reported: Option<String>,
}

impl Stall {
    fn report(&mut self, operation: &Operation, progress: &Progress) {
        let id = operation.id;
        let paused = (operation.state == "paused").then(|| format!("run `millrace operation resume {id}` to continue"));
        let is_paused = paused.is_some();
        match paused.or_else(|| operation.waits_for.clone()) {
            None => self.since = Instant::now(),
            Some(why)
                if self.reported.as_ref() != Some(&why) && (is_paused || self.since.elapsed() > STALL_NOTICE_DELAY) =>
            {
                progress.line(&format!("operation {id} waits: {why}"));
                self.reported = Some(why);
            }
            Some(_) => {}
        }
    }
}

/// Bytes left to copy, including moves not yet started. `None` if a broker does not report them.
async fn left_bytes(client: &Client, operation: &Operation) -> Option<u64> {
    let Some((broker, path)) = operation.directory() else {
        let (here, all) = Sizes::fetch(client).await.ok()?.arrived(&operation.left);
        return Some(all.saturating_sub(here));
    };
    let brokers = client.brokers().await.ok()?;
    let owner = brokers.iter().find(|known| known.id == broker)?;
    let dirs = tokio::time::timeout(STALL_NOTICE_DELAY, client.describe_log_dirs(owner)).await.ok()?.ok()?;
    Some(left_behind(&dirs, path))
}

/// Adds the remaining bytes and expected end to an operation that copies replicas, if the brokers report sizes.
/// Sampling takes a second.
pub async fn forecast(client: &Client, mut operation: Operation) -> Operation {
    if !operation.copies() || operation.state != "running" {
        return operation;
    }

    let begun = Instant::now();
    let before = left_bytes(client, &operation).await;
    tokio::time::sleep(SAMPLE).await;
    operation.left_bytes = left_bytes(client, &operation).await;
    if let (Some(before), Some(left)) = (before, operation.left_bytes) {
        let took = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        operation.expected_end_ms = time_left_ms(before, left, took).map(|ms| now_ms().saturating_add(ms));
    }
    operation
}

/// `None` if nothing was copied during the sample.
fn time_left_ms(before: u64, left: u64, took_ms: u64) -> Option<i64> {
    let copied = before.checked_sub(left).filter(|copied| *copied > 0)?;
    i64::try_from(u128::from(left) * u128::from(took_ms) / u128::from(copied)).ok()
}

/// Waits for an operation to end and shows its progress, in bytes copied if replicas move. Tolerates broker restarts,
/// including of the connected broker.
///
/// # Errors
/// If the operation fails or is cancelled.
pub async fn follow(cx: &mut Cx, id: i64) -> Result<Operation, Error> {
    cx.set_interrupt_message(format!(
        "Operation {id} continues. Follow it with `millrace operation describe {id} --follow`, or \
             cancel it with `millrace operation cancel {id}`."
    ));

    let client = cx.cluster().await?;
    // Learn the other brokers now, as fallbacks during restarts.
    client.brokers().await?;

    let mut outage = Outage::after_response();
    let mut shown = None;
    let mut most = 0;
    let mut waits = Stall { since: Instant::now(), reported: None };

    let end = loop {
        if let Some(found) = outage.tolerate(operations(client, Some(id)).await)? {
            let found = found.into_iter().next();
            let operation = found.ok_or_else(|| Error::failed(format!("operation {id} no longer exists"), ""))?;
            if operation.is_over() {
                break operation;
            }

            let bytes = operation.copies();
            let new = || if bytes { Progress::bytes(0) } else { Progress::share(100) };
            let progress = shown.get_or_insert_with(new);
            waits.report(&operation, progress);

            if !bytes {
                progress.at(u64::try_from(operation.percent).unwrap_or_default());
            } else if progress.is_visible() && operation.state == "running" {
                // If a broker does not respond, the next poll catches up.
                if let Some(left) = left_bytes(client, &operation).await {
                    // Producers keep writing meanwhile.
                    most = left.max(most);
                    progress.note(format!("{} % of the partitions, ", operation.percent), most);
                    progress.at(most - left);
                }
            }
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    };

    let remedy = format!("Run `millrace operation describe {id}` for details.");
    match (&*end.state, &end.reason) {
        ("done", _) => Ok(end),
        (_, Some(reason)) => Err(Error::failed(format!("operation {id} failed: {reason}"), remedy)),
        (state, None) => Err(Error::failed(format!("operation {id} was {state}"), remedy)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_follows_the_copy_rate() {
        assert_eq!(time_left_ms(5_000, 4_000, 1_000), Some(4_000));
        assert_eq!(time_left_ms(5_000, 0, 1_000), Some(0));
        assert_eq!(time_left_ms(5_000, 5_000, 1_000), None);
        assert_eq!(time_left_ms(5_000, 6_000, 1_000), None, "clients write faster than replicas are copied");
    }
}
