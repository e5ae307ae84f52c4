//! Avro's logical types, and their text in JSON.

use jiff::civil::{Date, DateTime, Time, date};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};

use crate::json::{Json, Members};
use crate::numbers::has_leap_second;

const EPOCH: Date = date(1970, 1, 1);
const NANOS_PER_SECOND: i128 = 1_000_000_000;
const SECONDS_PER_DAY: i64 = 86_400;
/// Converting a decimal takes quadratic time, so one with more digits stays bytes.
const MAX_DECIMAL_DIGITS: u32 = 1000;
pub const MAX_DECIMAL_BYTES: usize = 512;

/// A time has this many digits after the seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Logical {
    Decimal { precision: u32, scale: u32 },
    Uuid,
    Date,
    Time(u32),
    Timestamp(u32),
    LocalTimestamp(u32),
}

impl Logical {
    /// As the specification requires, an unknown or invalid logical type is ignored.
    pub fn of(base: &str, properties: &Members) -> Option<Logical> {
        let number = |name| properties.get(name).map(Json::as_number::<u32>);
        Some(match (base, properties.get("logicalType")?.as_str()?) {
            ("bytes" | "fixed", "decimal") => {
                let precision = number("precision")?.filter(|digits| (1..=MAX_DECIMAL_DIGITS).contains(digits))?;
                Logical::Decimal { precision, scale: number("scale").unwrap_or(Some(0)).filter(|it| *it <= precision)? }
            }
            ("fixed", "uuid") => Logical::Uuid,
            ("int", "date") => Logical::Date,
            ("int", "time-millis") => Logical::Time(3),
            ("long", "time-micros") => Logical::Time(6),
            ("long", "timestamp-millis") => Logical::Timestamp(3),
            ("long", "timestamp-micros") => Logical::Timestamp(6),
            ("long", "timestamp-nanos") => Logical::Timestamp(9),
            ("long", "local-timestamp-millis") => Logical::LocalTimestamp(3),
            ("long", "local-timestamp-micros") => Logical::LocalTimestamp(6),
            ("long", "local-timestamp-nanos") => Logical::LocalTimestamp(9),
            _ => return None,
        })
    }

    /// ISO 8601. `None` for another logical type, and beyond the year 9999.
    pub fn time_text(self, value: i64) -> Option<String> {
        let since = |digits| duration(i128::from(value) * nanos_per_unit(digits));
        let midnight = DateTime::from(EPOCH);
        match self {
            Logical::Date => {
                let elapsed = SignedDuration::from_secs(value.checked_mul(SECONDS_PER_DAY)?);
                Some(midnight.checked_add(elapsed).ok()?.date().to_string())
            }
            Logical::Time(digits) => Some(Time::midnight().checked_add(since(digits)?).ok()?.to_string()),
            Logical::Timestamp(digits) => Some(format!("{}Z", midnight.checked_add(since(digits)?).ok()?)),
            Logical::LocalTimestamp(digits) => Some(midnight.checked_add(since(digits)?).ok()?.to_string()),
            Logical::Decimal { .. } | Logical::Uuid => None,
        }
    }

    /// The inverse of [`Logical::time_text`]. `None` also if the type cannot hold all digits.
    pub fn time_value(self, text: &str) -> Option<i64> {
        let since_epoch = |time: DateTime| time.duration_since(EPOCH.into());
        let (elapsed, digits) = match self {
            Logical::Date => {
                let midnight = local(text).filter(|it| it.time() == Time::midnight())?;
                return Some(since_epoch(midnight).as_secs() / SECONDS_PER_DAY);
            }
            Logical::Time(digits) => {
                (since_epoch(local(&format!("{EPOCH}T{}", text.trim_start_matches(['T', 't'])))?), digits)
            }
            Logical::Timestamp(digits) => (since_epoch(utc(text)?), digits),
            Logical::LocalTimestamp(digits) => (since_epoch(local(text)?), digits),
            Logical::Decimal { .. } | Logical::Uuid => return None,
        };

        let nanos = elapsed.as_nanos();
        let unit = nanos_per_unit(digits);
        i64::try_from(nanos / unit).ok().filter(|_| nanos % unit == 0)
    }
}

/// `None` with an offset or a time zone, which the value would lose.
fn local(text: &str) -> Option<DateTime> {
    let pieces = Pieces::parse(text).ok()?;
    let is_local = pieces.to_numeric_offset().is_none_or(|offset| offset == Offset::UTC)
        && pieces.time_zone_annotation().is_none();
    text.parse().ok().filter(|_| is_local && !has_leap_second(text))
}

/// A `Timestamp` ends a day before the last `DateTime`.
fn utc(text: &str) -> Option<DateTime> {
    match text.strip_suffix('Z') {
        Some(rest) => local(rest),
        None if has_leap_second(text) => None,
        None => Some(Offset::UTC.to_datetime(text.parse::<Timestamp>().ok()?)),
    }
}

fn nanos_per_unit(digits: u32) -> i128 {
    10_i128.pow(9 - digits)
}

fn duration(nanos: i128) -> Option<SignedDuration> {
    let seconds = i64::try_from(nanos / NANOS_PER_SECOND).ok()?;
    Some(SignedDuration::new(seconds, (nanos % NANOS_PER_SECOND) as i32))
}
