//! Date patterns in the syntax of Java's `DateTimeFormatter`, in the US locale.

use std::fmt::Write;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan, Zoned};

const LETTERS: &str = "yuYMLdDHhkKmsSaEwQXZ";
const MAX_REPEATS: usize = 9;
/// The end of the year 9998. Kafka producers choose their own timestamps.
const MAX_TIME_MS: i64 = 253_370_764_799_000;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Literal(char),
    /// A pattern letter and how often it is repeated.
    Field(char, usize),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimePattern(Vec<Token>);

impl TimePattern {
    pub fn parse(pattern: &str) -> Result<TimePattern, String> {
        let mut tokens = Vec::new();
        let mut quoted = false;
        let mut chars = pattern.chars().peekable();
        while let Some(c) = chars.next() {
            match c {
                '\'' if chars.next_if_eq(&'\'').is_some() => tokens.push(Token::Literal('\'')),
                '\'' => quoted = !quoted,
                c if quoted || !c.is_ascii_alphabetic() => tokens.push(Token::Literal(c)),
                c => {
                    let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&c)).count();
                    if !LETTERS.contains(c) || count > MAX_REPEATS {
                        return Err(format!(
                            "the date pattern {pattern:?} has the unsupported field {c:?}; use the letters {LETTERS} \
                             up to {MAX_REPEATS} times each, and put other text in single quotes"
                        ));
                    }
                    tokens.push(Token::Field(c, count));
                }
            }
        }

        if quoted {
            return Err(format!("the date pattern {pattern:?} has an unclosed quote"));
        }
        Ok(TimePattern(tokens))
    }

    pub fn format(&self, time: &Zoned, out: &mut String) {
        for token in &self.0 {
            // Writing to a string cannot fail.
            let _ = match *token {
                Token::Literal(c) => out.write_char(c),
                Token::Field('X', _) if time.offset().is_zero() => out.write_char('Z'),
                Token::Field('S', count) => out.write_str(&format!("{:09}", time.subsec_nanosecond())[..count]),
                Token::Field(letter, count) => match textual(letter, count) {
                    Some(directive) => write!(out, "{}", time.strftime(directive)),
                    None => write!(out, "{:0count$}", numeric(letter, count, time)),
                },
            };
        }
    }

    /// The equivalent `strptime` format. `None` if a field does not help to identify a time.
    pub fn to_strptime(&self) -> Option<String> {
        let mut format = String::new();
        for token in &self.0 {
            match *token {
                Token::Literal('%') => format.push_str("%%"),
                Token::Literal(c) => format.push(c),
                Token::Field(letter, count) => format.push_str(match (letter, count) {
                    ('y' | 'u' | 'Y', 2) => "%y",
                    ('y' | 'u' | 'Y', _) => "%Y",
                    ('M' | 'L', ..=2) => "%m",
                    ('d', _) => "%d",
                    ('D', _) => "%j",
                    ('H', _) => "%H",
                    ('h', _) => "%I",
                    ('m', _) => "%M",
                    ('s', _) => "%S",
                    ('S', _) => "%f",
                    // Joda-Time, whose patterns Hive reads, writes ZZ for an offset with a colon.
                    ('Z', 2) => "%:z",
                    _ => textual(letter, count)?,
                }),
            }
        }

        Some(format)
    }
}

fn textual(letter: char, count: usize) -> Option<&'static str> {
    Some(match (letter, count) {
        ('M' | 'L', 3) => "%b",
        ('M' | 'L', 4..) => "%B",
        ('E', ..=3) => "%a",
        ('E', _) => "%A",
        ('a', _) => "%p",
        ('X', 3..) => "%:z",
        ('X' | 'Z', _) => "%z",
        _ => return None,
    })
}

fn numeric(letter: char, count: usize, time: &Zoned) -> i16 {
    let year = |year: i16| if count == 2 { year % 100 } else { year };
    let hour = i16::from(time.hour());
    match letter {
        'y' | 'u' => year(time.year()),
        'Y' => year(week_of(time.date()).0),
        'w' => week_of(time.date()).1,
        'Q' => (i16::from(time.month()) + 2) / 3,
        'M' | 'L' => time.month().into(),
        'd' => time.day().into(),
        'D' => time.day_of_year(),
        'H' => hour,
        'k' => (hour + 23) % 24 + 1,
        'K' => hour % 12,
        'h' => (hour + 11) % 12 + 1,
        'm' => time.minute().into(),
        _ => time.second().into(),
    }
}

/// The week-based year and the week. A week starts on Sunday and belongs to the year of its Saturday.
fn week_of(date: Date) -> (i16, i16) {
    let saturday = date.saturating_add((6 - date.weekday().to_sunday_zero_offset()).days());
    (saturday.year(), (saturday.day_of_year() - 1) / 7 + 1)
}

/// The time `ms` after 1970, limited to years with four digits.
pub fn zoned(ms: i64, zone: &TimeZone) -> Zoned {
    Timestamp::from_millisecond(ms.clamp(0, MAX_TIME_MS)).unwrap_or_default().to_zoned(zone.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(pattern: &str, time: &str) -> String {
        let mut out = String::new();
        TimePattern::parse(pattern).unwrap().format(&time.parse().unwrap(), &mut out);
        out
    }

    #[test]
    fn fields_match_java() {
        let time = "2018-08-03T00:05:09.120[UTC]";
        assert_eq!(format("yyyy/MM/dd/HH-mm-ss.SSS", time), "2018/08/03/00-05-09.120");
        assert_eq!(format("yy M d DDD h k K a Q X", time), "18 8 3 215 12 24 0 AM 3 Z");
        assert_eq!(format("'year='yyyy'/it''s 'MMM MMMM EEE''", time), "year=2018/it's Aug August Fri'");
        assert_eq!(format("YYYY-ww", "2019-12-29T00:00[UTC]"), "2020-01");
        assert_eq!(format("YYYY-ww", "2020-08-15T00:00[UTC]"), "2020-33");
    }

    #[test]
    fn invalid_patterns_are_refused() {
        for pattern in ["year=yyyy", "'open", "SSSSSSSSSS"] {
            assert!(TimePattern::parse(pattern).is_err(), "{pattern}");
        }
    }
}
