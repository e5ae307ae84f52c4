//! Counts denials by principal, for metrics and the audit log.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::log_rate_limit::LogLimit;
use crate::principal::Principal;

/// Principals that are counted individually. All later ones share one counter.
const NAMED: usize = 100;

/// Each principal has its own audit log rate limit, so that one client cannot hide another's denials by flooding.
#[derive(Debug, Default)]
pub struct Denials {
    tallies: Mutex<Tallies>,
}

#[derive(Debug, Default)]
struct Tallies {
    named: BTreeMap<Principal, Tally>,
    others: Tally,
}

#[derive(Debug, Default)]
struct Tally {
    count: u64,
    lines: LogLimit,
}

impl Denials {
    /// Counts a denial. Returns the total so far if the rate limit allows a log line; the total reveals suppressed
    /// lines.
    pub(crate) fn count(&self, principal: &Principal) -> Option<u64> {
        let mut tallies = self.tallies.lock();
        let Tallies { named, others } = &mut *tallies;
        let tally = match named.len() < NAMED && !named.contains_key(principal) {
            true => named.entry(principal.clone()).or_default(),
            false => named.get_mut(principal).unwrap_or(others),
        };
        tally.count += 1;
        tally.lines.allows().then_some(tally.count)
    }

    /// Denials since startup, sorted by principal. The last entry, `None`, is the shared counter.
    pub fn each(&self) -> Vec<(Option<Principal>, u64)> {
        let tallies = self.tallies.lock();
        let named = tallies.named.iter().map(|(principal, tally)| (Some(principal.clone()), tally.count));
        named.chain([(None, tallies.others.count)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_bounded_and_nobody_uses_up_the_lines_of_others() {
        let denials = Denials::default();
        let noisy = Principal::user("noisy");
        let lines = (0..1_000).filter(|_| denials.count(&noisy).is_some()).count();
        assert!(lines < 100, "{lines} lines at once");
        assert_eq!(denials.count(&Principal::user("quiet")), Some(1));
        for n in 0..NAMED {
            denials.count(&Principal::user(format!("user-{n}")));
        }
        let counts = denials.each();
        assert_eq!(counts.len(), NAMED + 1);
        assert!(counts.contains(&(Some(noisy), 1_000)));
        assert_eq!(counts.last(), Some(&(None, 2)));
    }
}
