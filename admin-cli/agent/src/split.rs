//! Finds where records end.

use memchr::{memchr, memchr_iter};
use regex::bytes::Regex;

use crate::convert::{Dialect, RowError};

/// Limits the search for the partner of a stray quote.
const MAX_CSV_ROW_LINES: usize = 1000;

/// What may follow the bytes at hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Following {
    Anything,
    /// The file is idle, or the record has reached its size limit. Its complete lines are all that it has.
    NoMoreLines,
    /// The file is finished, so a last line without a line end is complete.
    Nothing,
}

#[derive(Debug, Clone)]
pub enum Splitter {
    Lines,
    /// `multiLineStartPattern`: a record continues until the next line that matches.
    StartPattern(Regex),
    /// A row continues while a quoted field is open.
    Csv(Dialect),
}

impl Splitter {
    /// The length of the first record with its line end, which is never 0. `None` if the record may be incomplete.
    pub fn first(&self, data: &[u8], following: Following) -> Option<usize> {
        let last =
            (following == Following::Nothing && !data.is_empty() && !data.ends_with(b"\n")).then_some(data.len());
        let Some(first) = memchr(b'\n', data).map(|at| at + 1) else { return last };

        let ends = memchr_iter(b'\n', &data[first..]).map(|at| first + at + 1).chain(last);
        let mut start = first;
        match self {
            Splitter::Lines => Some(first),
            Splitter::StartPattern(pattern) => {
                for end in ends {
                    if pattern.is_match(&data[start..end]) {
                        return Some(start);
                    }
                    start = end;
                }
                (following != Following::Anything).then_some(start)
            }
            Splitter::Csv(dialect) => {
                if dialect.check_line(without_line_end(&data[..first]), false) != Err(RowError::UnclosedQuote) {
                    return Some(first);
                }

                // A malformed row is only its first line, so that the following rows are still converted.
                for (number, end) in (2..).zip(ends) {
                    match dialect.check_line(without_line_end(&data[start..end]), true) {
                        Ok(()) => return Some(end),
                        Err(RowError::UnclosedQuote) if number < MAX_CSV_ROW_LINES => start = end,
                        Err(_) => return Some(first),
                    }
                }
                (following != Following::Anything).then_some(first)
            }
        }
    }
}

fn without_line_end(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\n").map_or(line, |line| line.strip_suffix(b"\r").unwrap_or(line))
}
