//! The `auto.rebalance.*` settings.

use std::time::Duration;

use millrace_config::LiveConfig;
use millrace_metadata::config::parse_bool;

const ENABLE: &str = "auto.rebalance.enable";

#[derive(Debug, Clone, Copy)]
pub struct Settings {
    pub delay: Duration,
    pub backoff_ms: i64,
    pub disk_percent: u64,
    pub bytes_per_second: i64,
}

impl Settings {
    /// `None` if automatic rebalancing is off.
    pub fn read(config: &LiveConfig) -> Option<Settings> {
        let dynamic = config.broker_value(ENABLE).or_else(|| config.cluster_value(ENABLE));
        let enable = dynamic.or_else(|| config.settings().explicit(ENABLE).map(|set| set.value.clone()))?;
        if parse_bool(&enable) != Some(true) {
            return None;
        }

        Some(Settings {
            delay: Duration::from_millis(config.broker_number("auto.rebalance.delay.ms")?.unsigned_abs()),
            backoff_ms: config.broker_number("auto.rebalance.backoff.ms")?,
            disk_percent: config.broker_number("auto.rebalance.disk.percent")?.unsigned_abs(),
            bytes_per_second: config.broker_number("auto.rebalance.throttled.rate")?,
        })
    }
}
