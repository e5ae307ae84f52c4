//! DynamoDB's numbers: decimals with 38 significant digits.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

const MAX_DIGITS: u32 = 38;
/// The powers of ten of the first digit.
const MAGNITUDES: std::ops::RangeInclusive<i64> = -130..=125;

/// `digits` times ten to the power of `exponent`. Equal numbers have equal fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Number {
    digits: i128,
    exponent: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum NumberError {
    #[error("A value provided cannot be converted into a number")]
    Malformed,
    #[error("Attempting to store more than 38 significant digits in a Number")]
    Precision,
    #[error("Attempting to store a number with a magnitude outside of 1E-130 to 1E+126")]
    Magnitude,
}

impl Number {
    fn new(mut digits: i128, mut exponent: i64) -> Result<Number, NumberError> {
        if digits == 0 {
            return Ok(Number::default());
        }
        while digits % 10 == 0 {
            digits /= 10;
            exponent = exponent.saturating_add(1);
        }

        let number = Number { digits, exponent };
        if number.length() > MAX_DIGITS {
            return Err(NumberError::Precision);
        }
        if MAGNITUDES.contains(&number.magnitude()) { Ok(number) } else { Err(NumberError::Magnitude) }
    }

    pub(crate) fn length(self) -> u32 {
        self.digits.unsigned_abs().checked_ilog10().unwrap_or(0) + 1
    }

    fn magnitude(self) -> i64 {
        self.exponent.saturating_add(i64::from(self.length()) - 1)
    }

    /// The digits for a lower exponent, if they fit.
    fn scaled(self, exponent: i64) -> Option<i128> {
        if self.digits == 0 {
            return Some(0);
        }
        self.digits.checked_mul(10_i128.checked_pow(u32::try_from(self.exponent - exponent).ok()?)?)
    }

    pub(crate) fn negated(self) -> Number {
        Number { digits: -self.digits, ..self }
    }

    pub fn checked_add(self, other: Number) -> Result<Number, NumberError> {
        let exponents = [self, other].into_iter().filter(|number| number.digits != 0).map(|number| number.exponent);
        let exponent = exponents.min().unwrap_or(0);

        let sum = self.scaled(exponent).zip(other.scaled(exponent)).and_then(|(a, b)| a.checked_add(b));
        Number::new(sum.ok_or(NumberError::Precision)?, exponent)
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Number) -> Ordering {
        let by_size = size_key(self).cmp(&size_key(other));
        let by_sign = self.digits.signum().cmp(&other.digits.signum());
        by_sign.then(if self.digits < 0 { by_size.reverse() } else { by_size })
    }
}

/// Orders numbers by their absolute value.
fn size_key(number: &Number) -> impl Ord {
    (number.magnitude(), number.digits.unsigned_abs() * 10_u128.pow(MAX_DIGITS - number.length()))
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Number) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl FromStr for Number {
    type Err = NumberError;

    fn from_str(text: &str) -> Result<Number, NumberError> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| NumberError::Malformed)?;
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));

        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(NumberError::Malformed);
        }

        let significant = all.trim_end_matches('0');
        let trailing_zeros = all.len() - significant.len();
        let digits: i128 =
            if significant.is_empty() { Ok(0) } else { significant.parse() }.or(Err(NumberError::Precision))?;
        let sign = if mantissa.starts_with('-') { -1 } else { 1 };
        Number::new(sign * digits, i64::from(exponent) + trailing_zeros as i64 - fraction.len() as i64)
    }
}

/// Without an exponent, as DynamoDB returns it.
impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.digits < 0 { "-" } else { "" };
        let digits = self.digits.unsigned_abs();
        let places = self.exponent.unsigned_abs() as usize;
        if self.exponent >= 0 {
            return write!(f, "{sign}{digits}{:0<places$}", "");
        }

        let padded = format!("{digits:0width$}", width = places + 1);
        let (whole, fraction) = padded.split_at(padded.len() - places);
        write!(f, "{sign}{whole}.{fraction}")
    }
}

impl From<Number> for String {
    fn from(number: Number) -> String {
        number.to_string()
    }
}

impl TryFrom<String> for Number {
    type Error = NumberError;

    fn try_from(text: String) -> Result<Number, NumberError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number(text: &str) -> Number {
        text.parse().unwrap()
    }

    #[test]
    fn text_is_normalized() {
        for (text, normal) in [("0.0", "0"), ("-0", "0"), ("+1.50", "1.5"), ("1.0E-4", "0.0001"), ("-12e2", "-1200")] {
            assert_eq!(number(text).to_string(), normal);
        }
        assert_eq!(number(&"9".repeat(38)).to_string(), "9".repeat(38));
    }

    #[test]
    fn other_text_is_refused() {
        for text in ["", ".", "NaN", "1e", "--1", " 1", "1.2.3", "1e99999999999"] {
            assert_eq!(text.parse::<Number>(), Err(NumberError::Malformed), "{text}");
        }
        assert_eq!("1".repeat(39).parse::<Number>(), Err(NumberError::Precision));
        assert_eq!("1e126".parse::<Number>(), Err(NumberError::Magnitude));
        assert_eq!("1e-131".parse::<Number>(), Err(NumberError::Magnitude));
        assert_eq!(number("1e100").checked_add(number("1")), Err(NumberError::Precision));
        assert_eq!(number("1e100").checked_add(number("0")), Ok(number("1e100")));
    }

    proptest! {
        #[test]
        fn arithmetic_matches_that_of_integers(a: i32, b: i32, shift in 0..6_u32, exponent in -20..20) {
            let a = i64::from(a) * 10_i64.pow(shift);
            let b = i64::from(b);
            let scaled = |value: i64| number(&format!("{value}e{exponent}"));
            prop_assert_eq!(scaled(a).cmp(&scaled(b)), a.cmp(&b));
            prop_assert_eq!(scaled(a).checked_add(scaled(b)), Ok(scaled(a + b)));
            prop_assert_eq!(number(&scaled(a).to_string()), scaled(a));
        }
    }
}
