//! Limits the refreshes that unknown key ids trigger (`RefreshingHttpsJwks.maybeExpediteRefresh`). Such an id may
//! belong to a new key, but unauthenticated clients can send any number of them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

const MAX_IDS: usize = 16;
const MAX_ID_BYTES: usize = 1000;
/// An id triggers at most one refresh in this time.
const COOLDOWN: Duration = Duration::from_secs(60);

/// The ids that triggered the latest refreshes.
#[derive(Debug, Default)]
pub struct UnknownKeyIds(VecDeque<(String, Instant)>);

impl UnknownKeyIds {
    pub fn request_refresh(&mut self, id: &str, now: Instant) -> bool {
        self.0.retain(|(_, at)| now < *at + COOLDOWN);
        if id.len() > MAX_ID_BYTES || self.0.iter().any(|(known, _)| known == id) {
            return false;
        }
        if self.0.len() == MAX_IDS {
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
    fn an_id_triggers_one_refresh_a_minute_and_the_list_is_bounded() {
        let (mut unknown, now) = (UnknownKeyIds::default(), Instant::now());
        assert!(unknown.request_refresh("a", now) && !unknown.request_refresh("a", now + COOLDOWN / 2));
        assert!(unknown.request_refresh("a", now + COOLDOWN));
        assert!(!unknown.request_refresh(&"x".repeat(MAX_ID_BYTES + 1), now));
        for n in 0..1000 {
            assert!(unknown.request_refresh(&n.to_string(), now));
        }
        assert_eq!(unknown.0.len(), MAX_IDS);
    }
}
