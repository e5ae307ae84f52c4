//! Reads the characters, escapes and repetition counts of an RE2 pattern.

const MAX_REPEAT_COUNT: u32 = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxError {
    #[error("invalid escape sequence")]
    Escape,
    #[error("invalid character class name or range")]
    Class,
    #[error("missing ]")]
    UnclosedClass,
    #[error("unbalanced parentheses")]
    Parentheses,
    #[error("RE2 has no such group syntax, such as look-around, and only the flags i, m, s and U")]
    GroupSyntax,
    #[error("invalid or duplicate group name")]
    GroupName,
    #[error("a repetition operator has no argument, or follows another")]
    Repetition,
    #[error("repetition counts must be ascending and at most {MAX_REPEAT_COUNT}")]
    RepeatCount,
    #[error("groups and repetitions are nested more than {0} deep")]
    TooDeep(usize),
    #[error("it has too many Unicode classes or case-insensitive ranges")]
    TooManyClasses,
}

#[derive(Debug, Clone, Copy)]
pub struct Counts {
    pub min: u32,
    pub max: Option<u32>,
}

/// The unread part of a pattern.
#[derive(Debug, Clone, Copy)]
pub struct Scanner<'a>(pub &'a str);

impl<'a> Scanner<'a> {
    pub fn take(&mut self) -> Option<char> {
        let mut chars = self.0.chars();
        let first = chars.next()?;
        self.0 = chars.as_str();
        Some(first)
    }

    /// Skips `prefix` if the text starts with it.
    pub fn eat(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.0.strip_prefix(prefix) else { return false };
        self.0 = rest;
        true
    }

    /// Takes the text before `end`, and skips `end`.
    pub fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (before, after) = self.0.split_once(end)?;
        self.0 = after;
        Some(before)
    }

    /// Takes at most `limit` digits.
    fn digits(&mut self, radix: u32, limit: usize) -> &'a str {
        let count = self.0.chars().take(limit).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.0.split_at(count);
        self.0 = rest;
        digits
    }

    /// Takes a character or an escape for one. The code point may be a surrogate.
    pub fn code_point(&mut self) -> Result<u32, SyntaxError> {
        if !self.eat("\\") {
            return self.take().map(u32::from).ok_or(SyntaxError::UnclosedClass);
        }

        // A single digit other than 0 would be a back reference.
        let octal = self.digits(8, 3);
        if octal == "0" || octal.len() > 1 {
            return u32::from_str_radix(octal, 8).map_err(|_| SyntaxError::Escape);
        }

        match self.take().filter(|_| octal.is_empty()) {
            Some('x') => self.hexadecimal().ok_or(SyntaxError::Escape),
            Some('a') => Ok(0x07),
            Some('t') => Ok(0x09),
            Some('n') => Ok(0x0a),
            Some('v') => Ok(0x0b),
            Some('f') => Ok(0x0c),
            Some('r') => Ok(0x0d),
            Some(other) if !other.is_ascii_alphanumeric() => Ok(other.into()),
            _ => Err(SyntaxError::Escape),
        }
    }

    /// Two digits, or any number of them in braces.
    fn hexadecimal(&mut self) -> Option<u32> {
        let has_braces = self.eat("{");
        let digits = self.digits(16, if has_braces { usize::MAX } else { 2 });
        let is_complete = if has_braces { self.eat("}") } else { digits.len() == 2 };
        u32::from_str_radix(digits, 16).ok().filter(|code| is_complete && *code <= char::MAX.into())
    }

    /// Takes a repetition operator. A brace that does not start one is a literal.
    pub fn repetition(&mut self) -> Result<Option<Counts>, SyntaxError> {
        let mut ahead = *self;
        let counts = match ahead.take() {
            Some('*') => Some(Counts { min: 0, max: None }),
            Some('+') => Some(Counts { min: 1, max: None }),
            Some('?') => Some(Counts { min: 0, max: Some(1) }),
            Some('{') => ahead.counts(),
            _ => None,
        };
        let Some(counts) = counts else { return Ok(None) };

        if !(counts.min..=MAX_REPEAT_COUNT).contains(&counts.max.unwrap_or(counts.min)) {
            return Err(SyntaxError::RepeatCount);
        }

        // Laziness does not change whether a whole name matches.
        ahead.eat("?");
        *self = ahead;
        Ok(Some(counts))
    }

    /// `n}`, `n,}` or `n,m}`.
    fn counts(&mut self) -> Option<Counts> {
        let min = self.count()?;
        if self.eat(",}") {
            return Some(Counts { min, max: None });
        }

        let max = if self.eat(",") { self.count()? } else { min };
        self.eat("}").then_some(Counts { min, max: Some(max) })
    }

    fn count(&mut self) -> Option<u32> {
        let digits = self.digits(10, usize::MAX);
        let has_leading_zero = digits.len() > 1 && digits.starts_with('0');
        (!digits.is_empty() && !has_leading_zero).then(|| digits.parse().unwrap_or(u32::MAX))
    }
}
