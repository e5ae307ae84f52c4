//! Counts what each caller has open, such as connections.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;

#[derive(Clone)]
pub struct Slots<K>(Arc<Mutex<Counts<K>>>);

struct Counts<K> {
    free: usize,
    by_caller: HashMap<K, usize>,
}

/// Counts until it is dropped.
pub struct Slot<K: Eq + Hash> {
    slots: Slots<K>,
    caller: K,
}

impl<K: Eq + Hash + Clone> Slots<K> {
    pub fn new(total: usize) -> Slots<K> {
        Slots(Arc::new(Mutex::new(Counts { free: total, by_caller: HashMap::new() })))
    }

    /// `None` if all slots are taken, or the caller has `limit` of them.
    pub fn try_take(&self, caller: K, limit: usize) -> Option<Slot<K>> {
        let mut counts = self.0.lock();
        let taken = counts.by_caller.get(&caller).copied().unwrap_or(0);
        if counts.free == 0 || taken >= limit {
            return None;
        }

        counts.free -= 1;
        counts.by_caller.insert(caller.clone(), taken + 1);
        Some(Slot { slots: self.clone(), caller })
    }
}

impl<K: Eq + Hash> Drop for Slot<K> {
    fn drop(&mut self) {
        let mut counts = self.slots.0.lock();
        counts.free += 1;
        match counts.by_caller.get_mut(&self.caller) {
            Some(taken) if *taken > 1 => *taken -= 1,
            _ => _ = counts.by_caller.remove(&self.caller),
        }
    }
}
