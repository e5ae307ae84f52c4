//! Where the time of requests goes (`RequestMetrics.scala`).
//!
//! ```text
//! last byte read ─queue─▶ handler begins ─local─▶ it waits or is done ─remote─▶ done ─response─▶ last byte written
//! ```

use std::sync::OnceLock;

use millrace_net::Spent;
use millrace_wire::own;

use super::histogram::{PerThread, Spread, Times, sum};

/// Fetches of followers are told apart from those of consumers, at a number that no API has.
pub const FOLLOWERS: usize = own::SLOTS;
pub const FETCH: i16 = 1;

/// Where the times of an API are kept. Only APIs that are served are counted.
#[inline]
pub fn place(api_key: i16) -> usize {
    own::slot(api_key).unwrap_or(FOLLOWERS)
}

#[derive(Debug, Default)]
pub struct Phases {
    pub total: Times,
    pub queue: Times,
    pub local: Times,
    pub remote: Times,
    pub response: Times,
    pub throttle: Times,
}

/// One of them.
pub type Phase = fn(&Phases) -> &Times;

/// The phases of each API that was ever asked for.
#[derive(Debug)]
struct ByApi([OnceLock<Box<Phases>>; own::SLOTS + 1]);

impl Default for ByApi {
    fn default() -> Self {
        Self([const { OnceLock::new() }; own::SLOTS + 1])
    }
}

impl ByApi {
    fn of(&self, place: usize) -> &Phases {
        self.0[place].get_or_init(Box::default)
    }
}

/// Times of requests since the start.
#[derive(Debug, Default)]
pub struct Requests {
    threads: PerThread<ByApi>,
}

impl Requests {
    /// A request is answered. `follows`: by a broker that follows this one.
    pub fn served(&self, spent: &Spent, follows: bool) {
        let place = if follows && spent.api_key == FETCH { FOLLOWERS } else { place(spent.api_key) };
        let phases = self.threads.own().of(place);
        // At least 1, so that it is counted: the others are told how many there were.
        phases.total.add(spent.total_us.max(1));
        phases.queue.add(spent.queue_us);
        phases.local.add(spent.local_us);
        phases.remote.add(spent.remote_us);
        phases.response.add(spent.response_us);
    }

    /// The client has to wait for its quota.
    pub fn throttled(&self, api_key: i16, ms: i32) {
        let us = u64::try_from(ms).unwrap_or_default() * 1000;
        self.threads.own().of(place(api_key)).throttle.add(us);
    }

    pub fn sum(&self, place: usize, phase: Phase, all: Option<u64>) -> Spread {
        let copies = self.threads.all().filter_map(|apis| apis.0[place].get());
        sum(copies.map(|phases| phase(phases)), all)
    }
}
