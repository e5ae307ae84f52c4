//! Finds fragments by time and by number.

use std::ops::Range;
use std::time::Duration;

use millrace_aws::{Error, Timestamp};
use serde::{Deserialize, Serialize};

use crate::index::{Clock, Entry, NUMBERS_PER_MS};
use crate::storage::Storage;

/// Concurrent uploads commit their fragments out of order. A search by server timestamp reads this far beyond its range.
const MAX_DISORDER_MS: i64 = 60_000;

/// The fragments that start within a range, which includes both ends.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Selector {
    pub clock: Clock,
    pub start_ms: i64,
    pub end_ms: i64,
}

impl Selector {
    pub const ALL: Selector = Selector { clock: Clock::ServerTimestamp, start_ms: 0, end_ms: i64::MAX };

    pub fn new(clock: Clock, start: Timestamp, end: Timestamp) -> Result<Selector, Error> {
        if start > end {
            return Err(Error::invalid_argument("StartTimestamp must not be after EndTimestamp."));
        }
        Ok(Selector { clock, start_ms: start.0.max(0), end_ms: end.0 })
    }

    pub fn matches(&self, entry: &Entry) -> bool {
        (self.start_ms..=self.end_ms).contains(&entry.time_ms(self.clock))
    }

    /// Sorts entries by time. Of those with the same producer timestamp, which a producer has sent again, the last remains.
    pub fn ordered(&self, mut entries: Vec<Entry>) -> Vec<Entry> {
        entries.sort_by_key(|entry| (entry.time_ms(self.clock), -entry.offset));
        entries.dedup_by_key(|entry| entry.time_ms(self.clock));
        entries
    }

    fn is_far_beyond(&self, entry: &Entry) -> bool {
        self.clock == Clock::ServerTimestamp && entry.server_ms() > self.end_ms.saturating_add(MAX_DISORDER_MS)
    }
}

pub fn parse_number(text: &str) -> Result<i64, Error> {
    let invalid = || Error::invalid_argument(format!("{text:.128} is not a fragment number of this service."));
    text.parse().ok().filter(|number| *number >= 0).ok_or_else(invalid)
}

pub fn no_fragments() -> Error {
    Error::not_found("No fragments found in the stream for the request.").with_status(404)
}

impl Storage {
    /// The first `limit` matching entries in the order of arrival, from offset `from` on.
    pub async fn select(&self, selector: Selector, from: Option<i64>, limit: usize) -> Result<Vec<Entry>, Error> {
        let offset = match (from, selector.clock) {
            (Some(offset), _) => offset,
            (None, Clock::ServerTimestamp) => self.offset_at(selector.start_ms).await?,
            (None, Clock::ProducerTimestamp) => self.offset_at(0).await?,
        };
        self.select_within(selector, offset..i64::MAX, limit).await
    }

    /// As [`Storage::select`], among the entries at `offsets`.
    pub async fn select_within(
        &self,
        selector: Selector,
        offsets: Range<i64>,
        limit: usize,
    ) -> Result<Vec<Entry>, Error> {
        let mut offset = offsets.start;
        let mut found = Vec::new();
        let is_selected = |entry: &Entry| entry.offset < offsets.end && selector.matches(entry);
        let mut scan = self.time_ranges.scan(self.view.topic.id);

        loop {
            if selector.clock == Clock::ProducerTimestamp {
                offset = scan.skip(offset, selector.start_ms..=selector.end_ms);
            }

            let page = self.page(offset, Duration::ZERO).await?;
            for entry in page.entries.iter() {
                scan.record(entry);
            }

            let is_done = page.is_last || page.entries.last().is_some_and(|entry| selector.is_far_beyond(entry));
            found.extend(page.entries.into_iter().filter(is_selected).take(limit - found.len()));
            if is_done || page.next_offset >= offsets.end || found.len() == limit {
                return Ok(found);
            }
            offset = page.next_offset;
        }
    }

    pub async fn by_number(&self, number: i64) -> Result<Option<Entry>, Error> {
        let at = number / NUMBERS_PER_MS;
        let offset = self.offset_at(at).await?;
        if let Some(entry) = self.entry(offset).await?.filter(|entry| entry.number == number) {
            return Ok(Some(entry));
        }
        // Each upload has at most one fragment in a millisecond.
        let same_time =
            self.select(Selector { start_ms: at, end_ms: at, ..Selector::ALL }, Some(offset), usize::MAX).await?;
        Ok(same_time.into_iter().find(|entry| entry.number == number))
    }

    /// The offset of the fragment that contains `time_ms`, or else of the next one.
    pub async fn seek(&self, clock: Clock, time_ms: i64) -> Result<i64, Error> {
        let end = self.end().await?;
        let next = self.select(Selector { clock, start_ms: time_ms, end_ms: i64::MAX }, None, 1).await?.pop();
        let offset = next.as_ref().map_or(end, |entry| entry.offset);
        if next.is_some_and(|entry| entry.time_ms(clock) == time_ms) {
            return Ok(offset);
        }
        Ok(offset - i64::from(self.entry(offset - 1).await?.is_some_and(|entry| entry.contains(clock, time_ms))))
    }
}
