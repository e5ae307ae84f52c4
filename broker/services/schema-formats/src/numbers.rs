//! Converts between numbers and their digits, without rounding.

use num_bigint::{BigInt, Sign};

/// A two's complement number as a JSON number with `scale` digits after the point.
pub fn decimal_text(bytes: &[u8], scale: u32) -> String {
    let number = BigInt::from_signed_bytes_be(bytes);
    let sign = if number.sign() == Sign::Minus { "-" } else { "" };
    let scale = scale as usize;
    let digits = format!("{:0>width$}", number.magnitude().to_string(), width = scale + 1);

    let (whole, fraction) = digits.split_at(digits.len() - scale);
    if scale == 0 { format!("{sign}{whole}") } else { format!("{sign}{whole}.{fraction}") }
}

/// The inverse of [`decimal_text`]. `None` unless the number fits without rounding.
pub fn decimal_bytes(text: &str, precision: u32, scale: u32) -> Option<Vec<u8>> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, mantissa) = mantissa.strip_prefix('-').map_or(("", mantissa), |rest| ("-", rest));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }

    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some(vec![0]);
    }

    let trailing_zeros = digits.len() - digits.trim_end_matches('0').len();
    let shift = i64::from(exponent.parse::<i16>().ok()?) + i64::from(scale) - fraction.len() as i64;
    let zeros = usize::try_from(shift + trailing_zeros as i64).ok()?;
    if significant.len() + zeros > precision as usize {
        return None;
    }
    Some(format!("{sign}{significant}{}", "0".repeat(zeros)).parse::<BigInt>().ok()?.to_signed_bytes_be())
}

/// The plain digits of a whole number of up to 64 bits, also of `1200.0` and `12e2`.
pub fn whole_digits(digits: &str) -> Option<String> {
    const MAX_DIGITS: u32 = 20;

    Some(decimal_text(&decimal_bytes(digits, MAX_DIGITS, 0)?, 0))
}

/// False if a number has become an infinity or zero, or a whole one has been rounded.
pub fn holds(digits: &str, parsed: impl Into<f64> + std::fmt::Display) -> bool {
    let unsigned = digits.trim_start_matches(['-', '+']);
    if unsigned.starts_with(char::is_alphabetic) {
        return true;
    }

    // `1.25e20` does not give its last digits, so it is an approximation like `0.1`.
    let mantissa = unsigned.split(['e', 'E']).next().unwrap_or(unsigned);
    let given = mantissa.bytes().filter(u8::is_ascii_digit).count();
    let plain = whole_digits(unsigned).filter(|plain| plain.len() <= given);
    let whole = plain.as_deref().or(unsigned.strip_suffix(".0")).unwrap_or(unsigned).trim_start_matches('0');
    if whole.bytes().all(|digit| digit.is_ascii_digit()) {
        return [parsed.to_string(), format!("{parsed:.0}")]
            .iter()
            .any(|it| it.trim_start_matches(['-', '0']) == whole);
    }

    let parsed: f64 = parsed.into();
    parsed.is_finite() && (parsed != 0.0 || !mantissa.bytes().any(|digit| matches!(digit, b'1'..=b'9')))
}

/// Parsers take the second 60 of an ISO 8601 time for 59.
pub fn has_leap_second(text: &str) -> bool {
    let is_date_only = !text.contains(['T', 't', ' ', ':']);
    let time = text.split_once(['T', 't', ' ']).map_or(text, |(_, time)| time);
    let clock = time.bytes().filter(|byte| *byte != b':').take_while(u8::is_ascii_digit);

    !is_date_only && clock.skip(4).eq(*b"60")
}
