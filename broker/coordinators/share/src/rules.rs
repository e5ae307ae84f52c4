//! The delivery settings of one share group: its group configs, or else the broker's settings.

use millrace_metadata::Image;
use millrace_metadata::config::parse_bool;
use millrace_metadata::record::{ConfigResource, ResourceKind};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    pub lock_duration_ms: i32,
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`: how far past the start offset new records are delivered.
    pub max_in_flight: i32,
    pub may_renew: bool,
    pub read_committed: bool,
    pub offset_reset: OffsetReset,
    pub dead_letter_topic: Option<String>,
    /// Whether a dead letter has the key and value of its record.
    pub copy_dead_letters: bool,
}

/// `share.auto.offset.reset`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// The first record that is at most this many ms old.
    ByDuration(i64),
}

impl Default for Rules {
    fn default() -> Self {
        Rules {
            lock_duration_ms: 30_000,
            delivery_count_limit: 5,
            max_in_flight: 2_000,
            may_renew: true,
            read_committed: false,
            offset_reset: OffsetReset::Latest,
            dead_letter_topic: None,
            copy_dead_letters: false,
        }
    }
}

impl Rules {
    /// Applies the configs of `group`, which were validated when they were set.
    #[must_use]
    pub fn of_group(self, image: &Image, group: &str) -> Rules {
        let Some(own) = image.config(&ConfigResource { kind: ResourceKind::Group, name: group.to_owned() }) else {
            return self;
        };

        let text = |name: &str| own.get(name).map(|value| value.trim());
        let number = |name: &str| text(name)?.parse::<i32>().ok();
        let flag = |name: &str| parse_bool(text(name)?);
        let count_limit = number("share.delivery.count.limit").and_then(|limit| limit.try_into().ok());

        Rules {
            lock_duration_ms: number("share.record.lock.duration.ms").unwrap_or(self.lock_duration_ms),
            delivery_count_limit: count_limit.unwrap_or(self.delivery_count_limit),
            max_in_flight: number("share.partition.max.record.locks").unwrap_or(self.max_in_flight),
            may_renew: flag("share.renew.acknowledge.enable").unwrap_or(self.may_renew),
            read_committed: text("share.isolation.level") == Some("read_committed"),
            offset_reset: text("share.auto.offset.reset").and_then(OffsetReset::parse).unwrap_or(self.offset_reset),
            dead_letter_topic: text("errors.deadletterqueue.topic.name").filter(|n| !n.is_empty()).map(str::to_owned),
            copy_dead_letters: flag("errors.deadletterqueue.copy.record.enable").unwrap_or_default(),
        }
    }
}

impl OffsetReset {
    fn parse(text: &str) -> Option<OffsetReset> {
        match text {
            "latest" => Some(OffsetReset::Latest),
            "earliest" => Some(OffsetReset::Earliest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(OffsetReset::ByDuration),
        }
    }
}

/// Reads a valid `PnDTnHnMn.nS`.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase().replace(['P', 'T'], "");
    let mut rest = text.as_str();
    let mut total_ms = 0.0;
    for (unit, unit_ms) in [('D', 86_400_000.0), ('H', 3_600_000.0), ('M', 60_000.0), ('S', 1_000.0)] {
        if let Some((number, after)) = rest.split_once(unit) {
            total_ms += number.parse::<f64>().ok()? * unit_ms;
            rest = after;
        }
    }
    Some(total_ms.round() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_in_milliseconds() {
        for (text, ms) in [("PT1H", 3_600_000), ("p2dt3m", 172_980_000), ("PT0.25S", 250)] {
            assert_eq!(OffsetReset::parse(&format!("by_duration:{text}")), Some(OffsetReset::ByDuration(ms)));
        }
    }
}
