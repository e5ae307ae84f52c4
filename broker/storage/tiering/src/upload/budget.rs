//! Sizes the rounds by the speed of the link, so that each commits in time.

use crate::settings::Settings;

/// A round has a cost of its own, so a short upload interval must not limit the throughput.
const MIN_TARGET_MS: i64 = 5_000;

/// The [`Settings::round_bytes`] of the next round.
#[derive(Debug, Clone, Copy, Default)]
pub struct Budget {
    bytes: u64,
}

impl Budget {
    /// `rate` is the limit of the uploads, in bytes per second.
    pub fn bytes(self, settings: &Settings, rate: Option<u64>) -> u64 {
        let by_rate = rate.unwrap_or(u64::MAX).saturating_mul(settings.upload_interval_ms.unsigned_abs()) / 1_000;
        self.bytes.min(by_rate).max(settings.chunk_bytes as u64).min(settings.round_bytes)
    }

    /// The budget after a round that had `bytes`, and took `elapsed_ms`.
    pub fn after(bytes: u64, elapsed_ms: i64, has_more: bool, settings: &Settings) -> Budget {
        let target_ms = settings.upload_interval_ms.max(MIN_TARGET_MS).min(settings.generation_ms() / 2);
        let bytes = if elapsed_ms > target_ms {
            bytes.saturating_mul(target_ms.unsigned_abs()) / elapsed_ms.unsigned_abs()
        } else if has_more {
            bytes.saturating_mul(2)
        } else {
            bytes
        };
        Budget { bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_of_a_backlog_takes_about_one_interval_on_any_link() {
        let settings = Settings::new(0);
        let mut budget = Budget::default();

        for bytes_per_ms in [700, 50_000, 200] {
            for round in 0..20 {
                let bytes = budget.bytes(&settings, None);
                let elapsed_ms = bytes.cast_signed() / bytes_per_ms;
                assert!(round == 0 || elapsed_ms <= 60_001, "{bytes_per_ms} {round}: {elapsed_ms}");
                assert!(round < 10 || elapsed_ms >= 29_000, "{bytes_per_ms} {round}: {elapsed_ms}");
                budget = Budget::after(bytes, elapsed_ms, true, &settings);
            }
        }
        assert_eq!(Budget { bytes: 1 << 30 }.bytes(&settings, Some(1_000_000)), 30_000_000);
    }
}
