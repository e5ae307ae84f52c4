//! Turns a chunk of a file into records: splits it, skips headers, converts and truncates.

use std::borrow::Cow;
use std::path::Path;

use memchr::{memchr, memchr_iter, memchr2, memmem};

use crate::config::{Destination, Flow};
use crate::convert::Conversion;
use crate::metrics::{FlowMetrics, Problem};
use crate::split::Following;
use crate::tail::{Cursor, MIN_HOLE, State};

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

pub struct Parser<'a> {
    pub flow: &'a Flow,
    pub metrics: &'a FlowMetrics,
    pub path: &'a Path,
}

impl Parser<'_> {
    /// The bytes to read at once. A line that does not end within them is over the record limit.
    pub fn chunk_bytes(&self) -> usize {
        self.flow.destination.max_record_bytes() + UTF8_BOM.len() + b"\r\n".len()
    }

    /// Passes on the complete records of `data`, which starts at `cursor`. Updates the cursor's state, and returns the
    /// number of bytes used. That is not 0 if `data` has `chunk_bytes`. `emit` also gets both as of the record's end.
    pub fn parse<E>(
        &self,
        data: &[u8],
        cursor: &mut Cursor,
        following: Following,
        mut emit: impl FnMut(Vec<u8>, &Cursor, usize) -> Result<(), E>,
    ) -> Result<usize, E> {
        let mut used = if cursor.offset == 0 && data.starts_with(UTF8_BOM) { UTF8_BOM.len() } else { 0 };
        let mut next_hole = 0;
        while used < data.len() && cursor.state != State::Ended {
            let rest = &data[used..];
            // After copytruncate, a writer without O_APPEND leaves a hole of NUL bytes before its next line. So
            // does a crash. The hole has replaced the header, or the end of the line that was being skipped.
            if rest[0] == 0 {
                let length = rest.iter().take_while(|byte| **byte == 0).count();
                self.report_hole(cursor.offset + used as u64, length);
                cursor.header_lines = 0;
                cursor.state = State::Record;
                used += length;
                continue;
            }

            if cursor.state == State::Record && cursor.header_lines > 0 {
                if rest.len() < UTF8_BOM.len() && UTF8_BOM.starts_with(rest) {
                    break;
                }
                cursor.header_lines -= 1;
                cursor.state = State::InLine;
            }

            if cursor.state == State::InLine {
                // The length of a hole may not be known yet, so any NUL counts as one.
                let end = memchr2(b'\n', 0, rest).unwrap_or(rest.len());
                let has_line_end = rest.get(end) == Some(&b'\n');
                used += end + usize::from(has_line_end);
                cursor.state = if has_line_end { State::Record } else { State::InLine };
                continue;
            }

            // A hole ends a record as the end of the file does.
            if next_hole <= used {
                next_hole = used + bytes_before_hole(rest);
            }
            let rest = &data[used..next_hole];
            let following = if next_hole < data.len() { Following::Nothing } else { following };

            let full = used == 0 && data.len() >= self.chunk_bytes();
            let length = match self.flow.splitter.first(rest, following) {
                Some(length) => length,
                None if !full => break,
                None => self.flow.splitter.first(rest, Following::NoMoreLines).unwrap_or_else(|| {
                    cursor.state = State::InLine;
                    rest.len()
                }),
            };

            let length = self.fitting_lines(&rest[..length]);
            if self.flow.footer.as_ref().is_some_and(|footer| footer.is_match(rest[..length].trim_ascii())) {
                cursor.state = State::Ended;
            } else if let Some(record) = self.record(&rest[..length], cursor.offset + used as u64, cursor.state) {
                emit(record, cursor, used + length)?;
            }
            used += length;
        }

        Ok(used)
    }

    fn report_hole(&self, offset: u64, length: usize) {
        self.metrics.report_many(Problem::Hole, length as u64, || {
            let path = self.path.display();
            format!(
                "{path} at byte {offset}: dropped {length} NUL byte(s), which end the line or the header before them"
            )
        });
    }

    /// A record of several lines that is too large continues in the next record.
    fn fitting_lines(&self, record: &[u8]) -> usize {
        let limit = self.flow.destination.max_record_bytes();
        let end = record.get(..limit).filter(|_| record.len() > limit).and_then(|start| memchr::memrchr(b'\n', start));
        end.map_or(record.len(), |at| at + 1)
    }

    /// `state` is `InLine` if `raw` is only the start of its line.
    fn record(&self, raw: &[u8], offset: u64, state: State) -> Option<Vec<u8>> {
        let place = || format!("{} at byte {offset}", self.path.display());
        // Tabs may separate empty fields.
        let is_blank = || raw.trim_ascii().is_empty() && !raw.contains(&b'\t');
        if matches!(self.flow.conversions.first(), Some(Conversion::Csv { .. })) && is_blank() {
            return None;
        }

        let mut record = with_line_feeds(raw);
        match self.convert(&record, &place) {
            Ok(converted) => record = converted.unwrap_or(record),
            Err(why) => {
                let outcome = if self.flow.send_unconverted { "sent it unconverted" } else { "skipped it" };
                let message = || format!("{}: cannot convert the record, because {why}; {outcome}", place());
                self.metrics.report(Problem::Conversion, message);
                if !self.flow.send_unconverted {
                    return None;
                }
            }
        }

        let limit = self.flow.destination.max_record_bytes();
        // Kafka records carry no line end.
        let is_topic = matches!(self.flow.destination, Destination::Topic(_));
        if record.len() - usize::from(is_topic) > limit || state == State::InLine {
            self.metrics.report(Problem::Truncation, || format!("{}: truncated the record to {limit} bytes", place()));
            truncate(&mut record, limit, &self.flow.terminator);
        }
        Some(record)
    }

    /// `None` if the flow has no conversion.
    fn convert(&self, record: &[u8], place: &dyn Fn() -> String) -> Result<Option<Vec<u8>>, &'static str> {
        let mut converted: Option<Vec<u8>> = None;
        for conversion in &self.flow.conversions {
            let text = String::from_utf8_lossy(converted.as_deref().unwrap_or(record));
            if matches!(text, Cow::Owned(_)) {
                self.metrics.report(Problem::InvalidUtf8, || format!("{}: replaced invalid UTF-8 by U+FFFD", place()));
            }
            let mismatch = |fields, names| {
                let remedy = "check delimiter and customFieldNames";
                self.metrics.report(Problem::FieldCount, || {
                    format!("{}: {fields} fields for {names} names; {remedy}", place())
                });
            };
            converted = Some(conversion.apply(&text, mismatch)?);
        }

        Ok(converted)
    }
}

/// A few NUL bytes within a line are content.
fn bytes_before_hole(data: &[u8]) -> usize {
    let is_hole = |at: &usize| data[..*at].ends_with(b"\n") || data[*at..].starts_with(MIN_HOLE);
    memchr_iter(0, data).find(is_hole).unwrap_or(data.len())
}

/// Ends every line with a single line feed.
fn with_line_feeds(raw: &[u8]) -> Vec<u8> {
    let mut record = Vec::with_capacity(raw.len() + 1);
    let mut start = 0;
    if memchr(b'\r', raw).is_some() {
        for at in memmem::find_iter(raw, b"\r\n") {
            record.extend_from_slice(&raw[start..at]);
            start = at + 1;
        }
    }

    record.extend_from_slice(&raw[start..]);
    if !record.ends_with(b"\n") {
        record.push(b'\n');
    }
    record
}

/// Does not cut a UTF-8 character in two.
fn truncate(record: &mut Vec<u8>, limit: usize, terminator: &[u8]) {
    let end = (limit - terminator.len()).min(record.len() - 1);
    let continues_character = |at: &usize| record[*at] & 0xc0 == 0x80;
    record.truncate((end.saturating_sub(3)..=end).rev().find(|at| !continues_character(at)).unwrap_or(end));
    record.extend_from_slice(terminator);
}

#[cfg(test)]
mod tests;
