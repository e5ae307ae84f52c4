//! Converts JSON to typed values, with the options of `OpenXJsonSerDe` or `HiveJsonSerDe`.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jaq_json::Val;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use millrace_aws_model::firehose;

use super::schema::{Fields, Type};
use crate::config_error::ConfigError;
use crate::json;
use crate::time_pattern::TimePattern;

/// Values in one record, nulls included. A list of empty objects could otherwise expand by the number of columns.
const MAX_VALUES: usize = 1_000_000;
/// Larger epoch times are in milliseconds. As seconds they would lie after the year 5000.
const MAX_EPOCH_SECONDS: i128 = 100_000_000_000;
/// Larger ones are in microseconds. As milliseconds they would lie after 9999-12-31, which tables use for an open end.
const MAX_EPOCH_MILLISECONDS: i128 = 300_000_000_000_000;
/// Larger ones are in nanoseconds.
const MAX_EPOCH_MICROSECONDS: i128 = 1000 * MAX_EPOCH_MILLISECONDS;
const SECONDS_PER_DAY: i64 = 86_400;
const EPOCH: Date = jiff::civil::date(1970, 1, 1);

/// A value in Parquet's physical types. A map is a list of structs with a key and a value.
#[derive(Debug, Clone, PartialEq)]
pub enum Datum {
    Null,
    Boolean(bool),
    Int32(i32),
    Int64(i64),
    Float(f32),
    Double(f64),
    Bytes(Vec<u8>),
    List(Vec<Datum>),
    Struct(Vec<Datum>),
}

impl Datum {
    fn has_replacement_character(&self) -> bool {
        match self {
            Datum::Bytes(bytes) => memchr::memmem::find(bytes, "\u{fffd}".as_bytes()).is_some(),
            Datum::List(items) | Datum::Struct(items) => items.iter().any(Datum::has_replacement_character),
            _ => false,
        }
    }
}

fn column_with_replacement<'a>(schema: &'a Type, row: &Datum) -> Option<&'a str> {
    let (Type::Struct(fields), Datum::Struct(values)) = (schema, row) else { return None };
    let position = values.iter().position(Datum::has_replacement_character)?;
    fields.list.get(position).map(|(name, _)| name.as_str())
}

#[derive(Debug, Clone, Default)]
pub struct Deserializer {
    /// OpenX reads a single value as an array and an array as a struct, and folds all keys.
    is_openx: bool,
    case_sensitive: bool,
    dots_to_underscores: bool,
    /// From JSON key to the columns that are mapped to it.
    columns: HashMap<String, BTreeSet<String>>,
    mapped_columns: HashSet<String>,
    /// For `strptime`, or `millis`.
    timestamp_formats: Vec<String>,
}

impl Deserializer {
    pub fn new(members: firehose::Deserializer) -> Result<Deserializer, ConfigError> {
        let openx = members.open_x_json_serde.unwrap_or_default();
        let format = |pattern: &String| match pattern.as_str() {
            "millis" => Ok("millis".to_owned()),
            pattern => TimePattern::parse(pattern)?
                .to_strptime()
                .ok_or_else(|| format!("the timestamp format {pattern:?} has a field that cannot be parsed")),
        };

        let is_openx = members.hive_json_serde.is_none();
        let formats = members.hive_json_serde.and_then(|hive| hive.timestamp_formats).unwrap_or_default();
        let mut deserializer = Deserializer {
            is_openx,
            case_sensitive: openx.case_insensitive == Some(false),
            dots_to_underscores: openx.convert_dots_in_json_keys_to_underscores == Some(true),
            columns: HashMap::new(),
            mapped_columns: HashSet::new(),
            timestamp_formats: formats.iter().map(format).collect::<Result<_, _>>()?,
        };

        for (column, key) in openx.column_to_json_key_mappings.iter().flatten() {
            let key = deserializer.fold_case(key);
            let column = deserializer.fold_case(column);
            deserializer.columns.entry(key).or_default().insert(column.clone());
            deserializer.mapped_columns.insert(column);
        }
        Ok(deserializer)
    }

    pub fn fold_case(&self, name: &str) -> String {
        if self.case_sensitive { name.to_owned() } else { name.to_lowercase() }
    }

    /// The column that an inferred schema has for a JSON key.
    pub fn column(&self, key: &Val) -> String {
        self.columns_of(key).last().unwrap_or_default()
    }

    /// The columns that read a JSON key. As in OpenX, a mapping does not take the key from the column of its own name.
    fn columns_of(&self, key: &Val) -> impl Iterator<Item = String> {
        let key = self.fold_case(&json::text(key));
        let mapped = self.columns.get(&key);
        let own = match mapped {
            Some(_) => Some(key).filter(|key| !self.mapped_columns.contains(key)),
            None if self.dots_to_underscores => Some(key.replace('.', "_")),
            None => Some(key),
        };
        own.into_iter().chain(mapped.into_iter().flatten().cloned())
    }

    /// The rows of a record. It has none if any of its documents does not fit the schema.
    pub fn rows(&self, schema: &Type, data: &[u8]) -> Result<Vec<Datum>, String> {
        let mut budget = MAX_VALUES;
        let rows = json::objects(data).map(|object| self.convert(schema, &object?, &mut budget));
        let rows: Vec<Datum> = rows.collect::<Result<_, _>>()?;

        if json::has_lone_surrogates(data)
            && let Some(column) = rows.iter().find_map(|row| column_with_replacement(schema, row))
        {
            return Err(format!("{column}: the text has half of a surrogate pair, which UTF-8 cannot hold"));
        }
        Ok(rows)
    }

    fn convert(&self, kind: &Type, value: &Val, budget: &mut usize) -> Result<Datum, String> {
        let empty = matches!(value, Val::Null) || matches!(value, Val::Arr(list) if list.is_empty());
        let cost = if empty || matches!(kind, Type::Map(_)) { kind.columns() } else { 1 };
        *budget = budget.checked_sub(cost).ok_or_else(|| format!("the record has more than {MAX_VALUES} values"))?;
        match (kind, value) {
            (_, Val::Null) => Ok(Datum::Null),
            (Type::Struct(fields), Val::Obj(members)) => self.convert_struct(fields, members, budget),
            (Type::List(element), Val::Arr(elements)) => {
                elements.iter().map(|it| self.convert(element, it, budget)).collect::<Result<_, _>>().map(Datum::List)
            }
            (Type::List(element), _) if self.is_openx => Ok(Datum::List(vec![self.convert(element, value, budget)?])),
            (Type::Struct(fields), Val::Arr(elements)) if self.is_openx => {
                self.convert_fields(fields, (0..fields.list.len()).map(|position| elements.get(position)), budget)
            }
            (Type::Map(types), Val::Obj(members)) => self.convert_map(types, members, budget),
            (Type::String, Val::Arr(_) | Val::Obj(_)) if self.is_openx => {
                Ok(Datum::Bytes(self.folded_json(value).into()))
            }
            (Type::String, _) => Ok(Datum::Bytes(json::text(value).into_bytes())),
            _ => self.scalar(kind, json::text(value).trim()).ok_or_else(|| match kind {
                Type::Struct(_) | Type::Map(_) => format!("expected an object, found {value}"),
                Type::List(_) => format!("expected an array, found {value}"),
                _ => format!("expected {kind:?}, found {value}"),
            }),
        }
    }

    fn convert_struct(&self, fields: &Fields, members: &jaq_json::Map, budget: &mut usize) -> Result<Datum, String> {
        let mut values = vec![None; fields.list.len()];
        for (key, value) in members {
            for position in self.columns_of(key).filter_map(|column| fields.position(&column)) {
                if values[position].replace(value).is_some() {
                    return Err(format!("several keys map to the column {}", fields.list[position].0));
                }
            }
        }

        self.convert_fields(fields, values.into_iter(), budget)
    }

    fn convert_fields<'a>(
        &self,
        fields: &Fields,
        values: impl Iterator<Item = Option<&'a Val>>,
        budget: &mut usize,
    ) -> Result<Datum, String> {
        let convert = |((name, kind), value): (&(String, Type), Option<&Val>)| {
            self.convert(kind, value.unwrap_or(&Val::Null), budget).map_err(|error| format!("{name}: {error}"))
        };
        fields.list.iter().zip(values).map(convert).collect::<Result<_, _>>().map(Datum::Struct)
    }

    fn convert_map(&self, types: &[Type; 2], members: &jaq_json::Map, budget: &mut usize) -> Result<Datum, String> {
        let mut keys = HashSet::new();
        let mut entries = Vec::new();
        for (key, value) in members {
            // Lower case would change the meaning of base64.
            let is_folded = self.is_openx && types[0] == Type::String;
            let key = if is_folded { self.fold_case(&json::text(key)) } else { json::text(key) };
            if !keys.insert(key.clone()) {
                return Err(format!("several keys map to the key {key}; set CaseInsensitive to false"));
            }

            let key = self.convert(&types[0], &Val::from(key), budget)?;
            entries.push(Datum::Struct(vec![key, self.convert(&types[1], value, budget)?]));
        }
        Ok(Datum::List(entries))
    }

    /// JSON text whose keys are folded at every depth.
    fn folded_json(&self, value: &Val) -> String {
        let member =
            |(key, value)| format!("{}:{}", Val::from(self.fold_case(&json::text(key))), self.folded_json(value));
        match value {
            Val::Arr(elements) => {
                format!("[{}]", elements.iter().map(|it| self.folded_json(it)).collect::<Vec<_>>().join(","))
            }
            Val::Obj(members) => format!("{{{}}}", members.iter().map(member).collect::<Vec<_>>().join(",")),
            scalar => scalar.to_string(),
        }
    }

    fn scalar(&self, kind: &Type, text: &str) -> Option<Datum> {
        Some(match *kind {
            Type::Boolean => Datum::Boolean(text.to_ascii_lowercase().parse().ok()?),
            Type::Integer(bits) => {
                let (number, _) = scaled(text, 0).filter(|(_, exact)| *exact)?;
                let number = Some(number).filter(|n| (-(1 << (bits - 1))..1 << (bits - 1)).contains(n))?;
                if bits == 64 { Datum::Int64(number as i64) } else { Datum::Int32(number as i32) }
            }
            Type::Float => Datum::Float(real(text)?),
            Type::Double => Datum::Double(real(text)?),
            Type::Decimal(precision, scale) => {
                let (unscaled, _) = scaled(text, scale).filter(|(n, _)| n.abs() < 10i128.pow(precision.into()))?;
                Datum::Bytes(unscaled.to_be_bytes()[16 - decimal_bytes(precision)..].to_vec())
            }
            Type::Binary => Datum::Bytes(STANDARD.decode(text).ok()?),
            Type::Date => {
                Datum::Int32((parse_pieces(text)?.date().duration_since(EPOCH).as_secs() / SECONDS_PER_DAY) as i32)
            }
            Type::Timestamp => Datum::Int64(self.microseconds(text)?),
            Type::Unknown | Type::String | Type::List(_) | Type::Map(_) | Type::Struct(_) => return None,
        })
    }

    fn microseconds(&self, text: &str) -> Option<i64> {
        let epoch = |scale| i64::try_from(scaled(text, scale)?.0).ok();
        let configured = |format: &String| if format == "millis" { epoch(3) } else { parse_time(format, text) };

        if let Some(time) = self.timestamp_formats.iter().find_map(configured) {
            return Some(time);
        }

        match scaled(text, 0) {
            // With `yyyyMM`, 202313 is a malformed date, not a time in 1970.
            Some(_) if self.timestamp_formats.iter().any(|format| writes_only_digits(format, text.len())) => None,
            Some((number, _)) if number.abs() < MAX_EPOCH_SECONDS => epoch(6),
            Some((number, _)) if number.abs() < MAX_EPOCH_MILLISECONDS => epoch(3),
            Some((number, _)) if number.abs() < MAX_EPOCH_MICROSECONDS => epoch(0),
            Some((nanoseconds, _)) => i64::try_from(nanoseconds).ok().map(|it| it.div_euclid(1000)),
            None => parse_iso(text).or_else(|| parse_time("%Y-%m-%d %H:%M:%S%.f", text)),
        }
    }
}

/// Whether a time in this format consists of `count` digits.
fn writes_only_digits(format: &str, count: usize) -> bool {
    let sample = jiff::civil::datetime(2000, 12, 31, 23, 59, 59, 999_000_000);
    let written = BrokenDownTime::from(sample).to_string(format);
    written.is_ok_and(|text| text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The nearest value of the type. `None` for digits beyond its range.
fn real<T: FromStr + Into<f64> + Copy>(text: &str) -> Option<T> {
    let number: T = text.parse().ok()?;
    (number.into().is_finite() || !text.contains(|it: char| it.is_ascii_digit())).then_some(number)
}

/// A date may have a `Z` without a time.
fn parse_pieces(text: &str) -> Option<Pieces<'_>> {
    Pieces::parse(text).ok().or_else(|| Pieces::parse(text.strip_suffix('Z')?).ok())
}

/// In microseconds. A `Timestamp` ends before 9999-12-31, which tables use for an open end.
fn since_epoch(local: DateTime, offset: Offset) -> Option<i64> {
    (local.duration_since(EPOCH.into()) - offset.duration_since(Offset::UTC)).as_micros().try_into().ok()
}

/// Microseconds since 1970.
fn parse_iso(text: &str) -> Option<i64> {
    let pieces = parse_pieces(text)?;
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::MIN));

    let offset = match pieces.to_numeric_offset() {
        Some(offset) => offset,
        None => match pieces.to_time_zone().ok()?.unwrap_or(TimeZone::UTC).to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        },
    };
    since_epoch(local, offset)
}

/// Microseconds since 1970. As in Joda-Time, a format may omit the year, the month and the day.
fn parse_time(format: &str, text: &str) -> Option<i64> {
    let mut time = BrokenDownTime::parse(format, text).ok()?;
    time.set_year(time.year().or(Some(1970))).ok()?;
    if time.day_of_year().is_none() {
        time.set_month(time.month().or(Some(1))).ok()?;
        time.set_day(time.day().or(Some(1))).ok()?;
    }

    since_epoch(time.to_datetime().ok()?, time.offset().unwrap_or(Offset::UTC))
}

/// The bytes of a two's complement number with this many decimal digits.
pub fn decimal_bytes(precision: u8) -> usize {
    (10u128.pow(precision.into()).ilog2() as usize + 2).div_ceil(8)
}

/// A decimal number times 10^`scale`, rounded half away from zero, and whether that is exact.
pub fn scaled(text: &str, scale: u8) -> Option<(i128, bool)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, mantissa) = mantissa.strip_prefix('-').map_or((1, mantissa), |rest| (-1, rest));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }

    let point = whole.len() as i64 + i64::from(exponent.parse::<i16>().ok()?) + i64::from(scale);
    let mut number = 0i128;
    let mut exact = true;
    let mut round_up = false;

    for (digit, position) in whole.chars().chain(fraction.chars()).zip(0..) {
        let digit = digit.to_digit(10)?;
        if position < point {
            number = number.checked_mul(10)?.checked_add(digit.into())?;
        } else {
            exact = exact && digit == 0;
            round_up = round_up || position == point && digit >= 5;
        }
    }

    let zeros = (point - (whole.len() + fraction.len()) as i64).max(0) as u32;
    Some((sign * number.checked_mul(10i128.checked_pow(zeros)?)?.checked_add(round_up.into())?, exact))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn half_of_a_surrogate_pair_fails_a_record_only_if_it_would_be_stored() {
        let columns = vec![("id".to_owned(), Type::String), ("tags".to_owned(), Type::List(Box::new(Type::String)))];
        let schema = Type::Struct(columns.into());

        for (record, column) in [
            (r#"{"id":"cut \ud83d"}"#, Some("id")),
            (r#"{"id":"a"} {"id":"b","tags":["c","\uDE00"]}"#, Some("tags")),
            (r#"{"id":{"nested":"\ud83d"}}"#, Some("id")),
            (r#"{"id":"a","ignored":"\ud83d"}"#, None),
            (r#"{"id":"\ud83d\ude00 \ufffd \\ud83d"}"#, None),
        ] {
            let error = Deserializer::default().rows(&schema, record.as_bytes()).err();
            assert_eq!(error.as_deref().and_then(|error| error.split(':').next()), column, "{record}");
        }
    }

    #[test]
    fn a_mapped_key_fills_every_column_that_reads_it() {
        let text = |value: &str| Datum::Bytes(value.into());

        for (mappings, expected) in [
            (json!({"a": "b"}), [text("2"), text("2"), Datum::Null]),
            (json!({"a": "b", "c": "b"}), [text("2"), text("2"), text("2")]),
            (json!({"a": "B", "b": "x"}), [text("2"), text("1"), Datum::Null]),
            (json!({"b": "b", "c": "x"}), [Datum::Null, text("2"), text("1")]),
        ] {
            let options = json!({"OpenXJsonSerDe": {"ColumnToJsonKeyMappings": mappings}});
            let deserializer = Deserializer::new(serde_json::from_value(options).unwrap()).unwrap();
            let schema = Type::parse("struct<a:string,b:string,c:string>").unwrap();

            let rows = deserializer.rows(&schema, br#"{"x":"1","b":"2"}"#).unwrap();
            assert_eq!(rows, [Datum::Struct(expected.into())], "{mappings}");
        }
    }

    #[test]
    fn a_time_keeps_its_offset_or_zone() {
        for (text, seconds) in [
            ("9999-12-31T23:59:59Z", 253_402_300_799),
            ("9999-12-31T23:59:59+05:00", 253_402_282_799),
            ("9999-12-31T00:00:00-01:00", 253_402_218_000),
            ("2024-01-01T10:00:00[Europe/Paris]", 1_704_099_600),
            ("2024-03-31T02:30:00[Europe/Paris]", 1_711_848_600),
            ("2024-10-27T02:30:00[Europe/Paris]", 1_729_989_000),
            ("9999-12-31T23:59:59[Europe/Paris]", 253_402_297_199),
            ("2024-01-01T10:00:00+01:00[No/Such_Zone]", 1_704_099_600),
            ("2024-01-01", 1_704_067_200),
            ("2024-01-01Z", 1_704_067_200),
        ] {
            assert_eq!(parse_iso(text), Some(seconds * 1_000_000), "{text}");
        }
    }

    #[test]
    fn a_format_reads_the_last_day_and_a_date_column_reads_a_time_in_utc() {
        assert_eq!(parse_time("%Y%m%d", "99991231"), Some(253_402_214_400_000_000));

        let schema = Type::parse("struct<d:date>").unwrap();
        for text in ["1970-01-03", "1970-01-03Z", "1970-01-03T10:00:00Z", "1970-01-03T23:00:00-05:00"] {
            let rows = Deserializer::default().rows(&schema, json!({"d": text}).to_string().as_bytes()).unwrap();
            assert_eq!(rows, [Datum::Struct(vec![Datum::Int32(2)])], "{text}");
        }
    }

    #[test]
    fn decimals_keep_their_digits() {
        assert_eq!(scaled("12345678901234567890.125", 2), Some((1_234_567_890_123_456_789_013, false)));
        assert_eq!(scaled("-1.5e3", 0), Some((-1500, true)));
        assert_eq!(scaled("5e-3", 0), Some((0, false)));
        for text in ["", "-", "1e99", "0x1", "1.2.3"] {
            assert_eq!(scaled(text, 0), None, "{text}");
        }
        assert_eq!([2, 3, 9, 10, 18, 38].map(decimal_bytes), [1, 2, 4, 5, 8, 16]);
    }

    #[test]
    fn a_large_number_does_not_become_infinity() {
        let converts = |kind, text| Deserializer::default().scalar(&kind, text).is_some();

        assert!(!converts(Type::Float, "1e39") && !converts(Type::Double, "-1e309"));
        assert!(converts(Type::Double, "1e39") && converts(Type::Float, "-Infinity"));
    }

    #[test]
    fn the_size_of_an_epoch_time_gives_its_unit() {
        let microseconds = |text: &str| Deserializer::default().microseconds(text);

        for text in ["1518033528.123456", "1518033528123.456", "1518033528123456", "1518033528123456789"] {
            assert_eq!(microseconds(text), Some(1_518_033_528_123_456), "{text}");
        }
        assert_eq!(microseconds("253402300799999"), Some(253_402_300_799_999_000));
        assert_eq!(microseconds("1e19"), None);
    }

    #[test]
    fn timestamps_parse_in_the_formats_of_both_deserializers() {
        let formats = json!({"HiveJsonSerDe": {"TimestampFormats": ["dd/MMM/yyyy:HH:mm:ss.SSS Z"]}});
        let deserializer = Deserializer::new(serde_json::from_value(formats).unwrap()).unwrap();
        for text in [
            "2018-02-07T19:58:48.123Z",
            "2018-02-07T20:58:48.123+01:00",
            "2018-02-07 19:58:48.123",
            "2018-2-7 19:58:48.123",
            "07/Feb/2018:11:58:48.123 -0800",
        ] {
            assert_eq!(deserializer.microseconds(text), Some(1_518_033_528_123_000), "{text}");
        }
        assert_eq!(deserializer.microseconds("yesterday"), None);

        for text in ["1518033528.123", "1518033528123"] {
            assert_eq!(Deserializer::default().microseconds(text), Some(1_518_033_528_123_000), "{text}");
            assert_eq!(deserializer.microseconds(text), Some(1_518_033_528_123_000), "{text}");
        }
    }
}
