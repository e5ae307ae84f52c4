//! Replaces a flood of entries with their number.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::entry::{Entry, Event, Outcome};

/// Lines in one window for each [`Source`], so that one client's flood hides no other client's entries.
const MAX_LINES: u64 = 100;
/// Further sources of a window are counted without their principal and address.
const MAX_SOURCES: usize = 1000;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    event: Event,
    outcome: Outcome,
    principal: Option<String>,
    address: Option<IpAddr>,
}

/// The number of entries from each source.
#[derive(Default)]
pub(super) struct Window(BTreeMap<Source, u64>);

impl Window {
    /// Counts the entry, and returns whether to write it.
    pub fn admits(&mut self, entry: &Entry) -> bool {
        let Entry { event, outcome, address, .. } = *entry;
        if event == Event::Change && matches!(outcome, Outcome::Success | Outcome::Partial | Outcome::Unknown) {
            return true;
        }

        // A client that fails to authenticate can claim another name each time.
        let is_claimed = event == Event::Authentication && outcome != Outcome::Success;
        let mut source = Source { event, outcome, principal: entry.principal.clone().filter(|_| !is_claimed), address };
        if self.0.len() >= MAX_SOURCES && !self.0.contains_key(&source) {
            source = Source { principal: None, address: None, ..source };
        }

        let count = self.0.entry(source).or_default();
        *count += 1;
        *count <= MAX_LINES
    }

    pub fn summaries(self) -> impl Iterator<Item = Entry> {
        self.0.into_iter().filter(|(_, count)| *count > MAX_LINES).map(|(source, count)| {
            let Source { event, outcome, principal, address } = source;
            let count = Some(count - MAX_LINES);
            Entry { event, principal, address, action: "Summary", resource: None, outcome, reason: None, count }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::principal::Principal;

    #[test]
    fn a_flood_is_counted_and_hides_neither_changes_nor_other_clients() {
        let entry = |event, host, outcome, user: usize| {
            Entry::new(event, "Test", [10, 0, 0, host].into(), outcome).by(&Principal::user(user.to_string()))
        };
        let mut window = Window::default();

        let failures =
            (0..5000).filter(|user| window.admits(&entry(Event::Authentication, 1, Outcome::Failure, *user)));
        assert_eq!(failures.count(), 100);
        assert!(window.admits(&entry(Event::Authentication, 2, Outcome::Failure, 0)));
        assert!((0..500).all(|_| window.admits(&entry(Event::Change, 1, Outcome::Success, 0))));

        assert_eq!(window.summaries().map(|summary| summary.count).collect::<Vec<_>>(), [Some(4900)]);
    }
}
