//! Keys that tokens name and that are not there: one may be new, and strangers can name as many as they like
//! (`RefreshingHttpsJwks.maybeExpediteRefresh`).

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Ids that are kept.
const MOST: usize = 16;
/// Longest id that may be one, in bytes.
const LONGEST: usize = 1000;
/// How long an id that was looked for is not looked for again.
const PAUSE: Duration = Duration::from_secs(60);

/// The ids that were looked for last.
#[derive(Debug, Default)]
pub struct Missing(VecDeque<(String, Instant)>);

impl Missing {
    /// Whether it is worth looking for this key now.
    pub fn is_news(&mut self, id: &str, now: Instant) -> bool {
        self.0.retain(|(_, at)| now < *at + PAUSE);
        if id.len() > LONGEST || self.0.iter().any(|(known, _)| known == id) {
            return false;
        }
        if self.0.len() == MOST {
            self.0.pop_front();
        }
        self.0.push_back((id.to_owned(), now));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_looked_for_once_a_minute_and_few_are_kept() {
        let (mut missing, now) = (Missing::default(), Instant::now());
        assert!(missing.is_news("a", now) && !missing.is_news("a", now + PAUSE / 2));
        assert!(missing.is_news("a", now + PAUSE));
        assert!(!missing.is_news(&"x".repeat(LONGEST + 1), now));
        for n in 0..1000 {
            assert!(missing.is_news(&n.to_string(), now));
        }
        assert_eq!(missing.0.len(), MOST);
    }
}
