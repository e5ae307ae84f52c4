//! Exponential backoff between the attempts of a retry loop.

use std::time::Duration;

/// A delay that doubles with each use, up to a limit.
#[derive(Debug, Clone)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    pub fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, next: first }
    }

    /// The delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next.min(self.max);
        self.next = delay.saturating_mul(2);
        delay
    }

    /// Returns to the first delay, after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_to_its_limit_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(7));
        assert_eq!([(); 4].map(|()| backoff.next_delay().as_secs()), [2, 4, 7, 7]);

        backoff.reset();
        assert_eq!(backoff.next_delay().as_secs(), 2);
    }
}
