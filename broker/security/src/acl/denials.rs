//! Counts denials by principal, for metrics and the audit log.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::log_rate_limit::LogRateLimit;
use crate::principal::Principal;

/// Principals that are counted individually. All later ones share one counter.
const MAX_PRINCIPALS: usize = 100;

/// Each principal has its own audit log rate limit, so that one client cannot hide another's denials by flooding.
#[derive(Debug, Default)]
pub struct Denials {
    counters: Mutex<Counters>,
}

#[derive(Debug, Default)]
struct Counters {
    named: BTreeMap<Principal, Counter>,
    others: Counter,
}

#[derive(Debug, Default)]
struct Counter {
    count: u64,
    lines: LogRateLimit,
}

impl Denials {
    /// Counts a denial. Returns the total so far if the rate limit allows a log line; the total reveals suppressed
    /// lines.
    pub(crate) fn count(&self, principal: &Principal) -> Option<u64> {
        let mut counters = self.counters.lock();
        let Counters { named, others } = &mut *counters;
        let counter = if named.len() < MAX_PRINCIPALS && !named.contains_key(principal) {
            named.entry(principal.clone()).or_default()
        } else {
            named.get_mut(principal).unwrap_or(others)
        };
        counter.count += 1;
        counter.lines.allows().then_some(counter.count)
    }

    /// Denials since startup, sorted by principal. The last entry, `None`, is the shared counter.
    pub fn counts(&self) -> Vec<(Option<Principal>, u64)> {
        let counters = self.counters.lock();
        let named = counters.named.iter().map(|(principal, counter)| (Some(principal.clone()), counter.count));
        named.chain([(None, counters.others.count)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_bounded_and_rate_limited_separately() {
        let denials = Denials::default();
        let noisy = Principal::user("noisy");
        let lines = (0..1_000).filter(|_| denials.count(&noisy).is_some()).count();
        assert!(lines < 100, "{lines} lines at once");
        assert_eq!(denials.count(&Principal::user("quiet")), Some(1));
        for n in 0..MAX_PRINCIPALS {
            denials.count(&Principal::user(format!("user-{n}")));
        }
        let counts = denials.counts();
        assert_eq!(counts.len(), MAX_PRINCIPALS + 1);
        assert!(counts.contains(&(Some(noisy), 1_000)));
        assert_eq!(counts.last(), Some(&(None, 2)));
    }
}
