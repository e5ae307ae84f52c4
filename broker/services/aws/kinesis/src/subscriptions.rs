//! The fan-out subscriptions on this broker: at most one for each consumer and shard.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A younger subscription cannot be replaced.
const MIN_AGE: Duration = Duration::from_secs(5);

/// Consumer name and shard.
type Key = (String, u32);

#[derive(Default)]
pub struct Subscriptions(Mutex<BTreeMap<Key, (Instant, CancellationToken)>>);

/// Frees the shard for the consumer's next subscription when dropped.
pub struct Lease {
    /// Cancelled when a later subscription takes over.
    pub replaced: CancellationToken,
    _release: DropGuard,
}

impl Subscriptions {
    pub fn acquire(&self, consumer: &str, shard: u32) -> Option<Lease> {
        let mut all = self.0.lock();
        let key = (consumer.to_owned(), shard);
        if let Some((since, previous)) = all.get(&key).filter(|(_, token)| !token.is_cancelled()) {
            if since.elapsed() < MIN_AGE {
                return None;
            }
            previous.cancel();
        }
        let replaced = CancellationToken::new();
        all.insert(key, (Instant::now(), replaced.clone()));
        Some(Lease { _release: replaced.clone().drop_guard(), replaced })
    }

    pub fn forget_ended(&self) {
        self.0.lock().retain(|_, (_, token)| !token.is_cancelled());
    }
}
