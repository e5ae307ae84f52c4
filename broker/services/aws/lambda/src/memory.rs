//! `aws.lambda.memory.bytes`: three quarters for batches, and one for the states of tumbling windows.
//!
//! A reservation is charged to the mapping's creator, and within that user's part to the mapping. Each leaves a third of
//! what is free to the others.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use millrace_http::{Budget, Holder, Pace};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const PERMIT_BYTES: usize = 256;
const QUARTERS: usize = 4;
/// One mapping takes at most the memory for batches divided by this.
const SHARES: usize = 4;

pub struct Memory {
    batch_bytes: usize,
    batches: Budget,
    states: Budget,
    /// The part of each user who has a mapping on this broker.
    users: Mutex<HashMap<String, Weak<Budget>>>,
}

/// One mapping's part.
pub struct Share {
    own: Arc<Semaphore>,
    own_permits: usize,
    mapping: Holder,
    of_user: Arc<Budget>,
    user: Holder,
    batches: Budget,
    states: Budget,
}

#[derive(Default)]
pub struct Reservation {
    bytes: usize,
    own: Vec<OwnedSemaphorePermit>,
    shared: Vec<millrace_http::Reservation>,
}

impl Memory {
    pub fn new(bytes: usize) -> Memory {
        let quarter = bytes / QUARTERS;
        let batch_bytes = bytes - quarter;
        Memory { batch_bytes, batches: Budget::new(batch_bytes), states: Budget::new(quarter), users: Mutex::default() }
    }

    pub fn share(&self, user: &str, mapping: &str) -> Share {
        let mut users = self.users.lock();
        users.retain(|_, part| part.strong_count() > 0);
        // It is below the user's share of `batches`, so that a mapping that fits here also fits there.
        let part_bytes = self.batch_bytes / 8 * 5;
        let of_user = users.get(user).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Budget::new(part_bytes)));
        users.insert(user.to_owned(), Arc::downgrade(&of_user));

        let own_permits = (self.batch_bytes / SHARES / PERMIT_BYTES).min(u32::MAX as usize);
        Share {
            own: Arc::new(Semaphore::new(own_permits)),
            own_permits,
            mapping: Holder { caller: mapping.into(), pace: Pace::default() },
            of_user,
            user: Holder { caller: user.into(), pace: Pace::default() },
            batches: self.batches.clone(),
            states: self.states.clone(),
        }
    }
}

impl Share {
    pub fn bytes(&self) -> usize {
        self.own_permits * PERMIT_BYTES
    }

    /// Reserves `wanted` bytes, or the whole share if that is smaller. While other mappings hold the memory, it settles for
    /// as little as `least`. The caller must hold no other reservation for batches.
    pub async fn reserve(&self, wanted: usize, least: usize) -> Reservation {
        let mut bytes = wanted.min(self.bytes());
        let own = Vec::from_iter(self.own.clone().acquire_many_owned(permits(bytes)).await);

        loop {
            if let Some(shared) = self.try_shared(bytes) {
                return Reservation { bytes, own, shared: shared.into() };
            }
            if bytes > least {
                bytes = least.max(bytes / 2);
            } else if let Ok(of_user) = self.of_user.reserve(&self.mapping, bytes).await
                && let Ok(of_all) = self.batches.reserve(&self.user, bytes).await
            {
                return Reservation { bytes, own, shared: vec![of_user, of_all] };
            }
        }
    }

    fn try_shared(&self, bytes: usize) -> Option<[millrace_http::Reservation; 2]> {
        let of_user = self.of_user.try_reserve(&self.mapping, bytes).ok()?;
        Some([of_user, self.batches.try_reserve(&self.user, bytes).ok()?])
    }

    /// Grows a reservation to `bytes` without waiting. Returns whether that worked.
    pub fn grow(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(reservation.bytes);
        if missing == 0 {
            return true;
        }

        let Ok(own) = self.own.clone().try_acquire_many_owned(permits(missing)) else { return false };
        let Some(shared) = self.try_shared(missing) else { return false };
        reservation.bytes = bytes;
        reservation.own.push(own);
        reservation.shared.extend(shared);
        true
    }

    /// As [`Share::grow`], for a window's state.
    pub fn grow_state(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        let missing = bytes.next_multiple_of(PERMIT_BYTES).saturating_sub(reservation.bytes);
        if missing == 0 {
            return true;
        }

        let Ok(shared) = self.states.try_reserve(&self.user, missing) else { return false };
        reservation.bytes += missing;
        reservation.shared.push(shared);
        true
    }
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(PERMIT_BYTES)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn one_user_with_many_mappings_leaves_a_whole_batch_to_another() {
        let memory = Memory::new(128 << 20);
        let shares: Vec<_> = (0..1000).map(|index| memory.share("greedy", &index.to_string())).collect();
        let requests = shares.iter().flat_map(|share| (0..6).map(|_| share.reserve(4 << 20, 100)));
        let held: Vec<_> = requests.filter_map(|request| tokio::task::unconstrained(request).now_or_never()).collect();

        assert!(held.iter().map(Reservation::bytes).sum::<usize>() > 48 << 20);
        assert!(memory.share("other", "m").grow(&mut Reservation::default(), 24 << 20));
    }
}
