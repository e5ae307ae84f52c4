//! How far an operation is, while somebody waits for its end.

use std::time::{Duration, Instant};

use millrace_client::Client;

use super::operations::{Operation, operations};
use super::replica_sizes::{Sizes, left_behind};
use crate::command::Cx;
use crate::error::Error;
use crate::output::Progress;
use crate::timestamp::now_ms;

/// Between two looks at an operation.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Brokers restart while an operation runs: so long nobody may answer.
const SILENCE: Duration = Duration::from_secs(60);
/// What an operation waits for is told if it waits longer.
const PATIENCE: Duration = Duration::from_secs(5);
/// Between the two looks that tell how fast replicas are copied.
const SAMPLE: Duration = Duration::from_secs(1);

/// Since when an operation takes no step, and the last reason for it that was told.
struct Waits {
    since: Instant,
    told: Option<String>,
}

impl Waits {
    fn look(&mut self, operation: &Operation, progress: &Progress) {
        let id = operation.id;
        let paused = (operation.state == "paused").then(|| format!("`millrace operation resume {id}` lets it go on"));
        let is_paused = paused.is_some();
        match paused.or_else(|| operation.waits_for.clone()) {
            None => self.since = Instant::now(),
            Some(why) if self.told.as_ref() != Some(&why) && (is_paused || self.since.elapsed() > PATIENCE) => {
                progress.say(&format!("operation {id} waits: {why}"));
                self.told = Some(why);
            }
            Some(_) => {}
        }
    }
}

/// Bytes that have still to be copied, also of what has not begun to move; none where no broker tells it now.
async fn left_bytes(client: &Client, operation: &Operation) -> Option<u64> {
    let Some((broker, path)) = operation.directory() else {
        let (here, all) = Sizes::look(client).await.ok()?.arrived(&operation.left);
        return Some(all.saturating_sub(here));
    };
    let brokers = client.brokers().await.ok()?;
    let owner = brokers.iter().find(|known| known.id == broker)?;
    let dirs = tokio::time::timeout(PATIENCE, client.describe_log_dirs(owner)).await.ok()?.ok()?;
    Some(left_behind(&dirs, path))
}

/// The operation, and if it copies replicas, how much of that is left and when it will be over, as far as brokers tell. That
/// takes a second.
pub async fn forecast(client: &Client, mut operation: Operation) -> Operation {
    if !operation.copies() || operation.state != "running" {
        return operation;
    }
    let (begun, before) = (Instant::now(), left_bytes(client, &operation).await);
    tokio::time::sleep(SAMPLE).await;
    operation.left_bytes = left_bytes(client, &operation).await;
    if let (Some(before), Some(left)) = (before, operation.left_bytes) {
        let took = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        operation.expected_end_ms = time_left_ms(before, left, took).map(|ms| now_ms().saturating_add(ms));
    }
    operation
}

/// None where nothing was copied meanwhile.
fn time_left_ms(before: u64, left: u64, took_ms: u64) -> Option<i64> {
    let copied = before.checked_sub(left).filter(|copied| *copied > 0)?;
    i64::try_from(u128::from(left) * u128::from(took_ms) / u128::from(copied)).ok()
}

/// Waits for the end of an operation and shows how far it is: where replicas move, how much of them was copied since. Brokers
/// may restart meanwhile, this client's too.
///
/// # Errors
/// If it fails, or is cancelled by somebody.
pub async fn follow(cx: &mut Cx, id: i64) -> Result<Operation, Error> {
    cx.meanwhile(format!(
        "Operation {id} goes on: `millrace operation describe {id} --follow` waits for it again, `millrace operation cancel {id}` ends it."
    ));
    let client = cx.cluster().await?;
    // Whoever does not answer later is replaced by one of these.
    client.brokers().await?;
    let (mut heard, mut shown, mut most) = (Instant::now(), None, 0);
    let mut waits = Waits { since: Instant::now(), told: None };
    let end = loop {
        match operations(client, Some(id)).await {
            Ok(found) => {
                heard = Instant::now();
                let found = found.into_iter().next();
                let operation =
                    found.ok_or_else(|| Error::failed(format!("operation {id} is not known any more"), ""))?;
                if operation.is_over() {
                    break operation;
                }
                let bytes = operation.copies();
                let new = || if bytes { Progress::bytes(0) } else { Progress::share(100) };
                let progress = shown.get_or_insert_with(new);
                waits.look(&operation, progress);
                if !bytes {
                    progress.at(u64::try_from(operation.percent).unwrap_or_default());
                } else if progress.is_seen() && operation.state == "running" {
                    // Where a broker does not answer now, the next look tells it.
                    if let Some(left) = left_bytes(client, &operation).await {
                        // Clients go on writing.
                        most = left.max(most);
                        progress.note(format!("{} % of the partitions, ", operation.percent), most);
                        progress.at(most - left);
                    }
                }
            }
            Err(error @ (Error::Refused { .. } | Error::Failed { .. })) => return Err(error),
            Err(error) if heard.elapsed() > SILENCE => return Err(error),
            Err(_) => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    };
    let remedy = format!("`millrace operation describe {id}` shows what happened where.");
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
    fn the_time_left_follows_from_what_was_copied() {
        assert_eq!(time_left_ms(5_000, 4_000, 1_000), Some(4_000));
        assert_eq!(time_left_ms(5_000, 0, 1_000), Some(0));
        assert_eq!(time_left_ms(5_000, 5_000, 1_000), None);
        assert_eq!(time_left_ms(5_000, 6_000, 1_000), None, "clients write faster than replicas are copied");
    }
}
