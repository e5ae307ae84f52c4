//! `aws.lambda.memory.bytes`: three quarters for batches, and one for the states of tumbling windows.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const PERMIT_BYTES: usize = 256;
const QUARTERS: usize = 4;
/// One mapping takes at most the pool divided by this, so that slow functions leave memory to the others.
const SHARES: usize = 4;

/// Cheap to clone.
#[derive(Clone)]
pub struct Memory {
    batches: Arc<Semaphore>,
    states: Arc<Semaphore>,
    share_permits: usize,
}

/// One mapping's part.
pub struct Share {
    memory: Memory,
    own: Arc<Semaphore>,
}

#[derive(Default)]
pub struct Reservation {
    permits: usize,
    held: Vec<OwnedSemaphorePermit>,
}

impl Memory {
    pub fn new(bytes: usize) -> Memory {
        let quarter = (bytes / PERMIT_BYTES).min(u32::MAX as usize) / QUARTERS;
        let batches = quarter * (QUARTERS - 1);
        Memory {
            batches: Arc::new(Semaphore::new(batches)),
            states: Arc::new(Semaphore::new(quarter)),
            share_permits: batches / SHARES,
        }
    }

    pub fn share(&self) -> Share {
        Share { memory: self.clone(), own: Arc::new(Semaphore::new(self.share_permits)) }
    }
}

impl Share {
    pub fn bytes(&self) -> usize {
        self.memory.share_permits * PERMIT_BYTES
    }

    /// Reserves `bytes`, or the whole share if that is smaller. The caller must hold no other reservation for batches.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        let permits = bytes.div_ceil(PERMIT_BYTES).min(self.memory.share_permits);
        let mut held = Vec::new();
        for semaphore in [&self.own, &self.memory.batches] {
            held.extend(semaphore.clone().acquire_many_owned(permits as u32).await);
        }
        Reservation { permits, held }
    }

    /// Grows a reservation to `bytes` without waiting. Returns whether that worked.
    pub fn grow(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        reservation.grow(bytes, &[&self.own, &self.memory.batches])
    }

    /// As [`Share::grow`], for a window's state.
    pub fn grow_state(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        reservation.grow(bytes, &[&self.memory.states])
    }
}

impl Reservation {
    fn grow(&mut self, bytes: usize, semaphores: &[&Arc<Semaphore>]) -> bool {
        let missing = bytes.div_ceil(PERMIT_BYTES).saturating_sub(self.permits);
        if missing == 0 {
            return true;
        }

        let mut acquired = Vec::new();
        for semaphore in semaphores {
            let Ok(permit) = Arc::clone(semaphore).try_acquire_many_owned(missing as u32) else { return false };
            acquired.push(permit);
        }

        self.permits += missing;
        self.held.extend(acquired);
        true
    }
}
