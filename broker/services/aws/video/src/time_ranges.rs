//! Caches the range of producer timestamps in each span of an index, so that a search reads only the spans that can match.
//!
//! Producers choose their timestamps, so the index is not sorted by them. A committed entry never changes.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use millrace_metadata::TopicId;
use parking_lot::Mutex;

use crate::index::Entry;

/// Span `n` has the offsets from `n` times this.
const SPAN_ENTRIES: i64 = 1024;
/// About 5 MiB, for 100 million fragments. A full cache starts again.
const MAX_SPANS: usize = 100_000;

/// By topic and span: the least and the greatest timestamp.
#[derive(Default)]
pub struct TimeRanges(Mutex<HashMap<(TopicId, i64), (i64, i64)>>);

/// One search's pass over an index.
pub struct Scan<'a> {
    ranges: &'a TimeRanges,
    topic: TopicId,
    /// The span that has been read from its start without a gap: its next offset, and its range so far.
    open: Option<(i64, (i64, i64))>,
}

impl TimeRanges {
    pub fn scan(&self, topic: TopicId) -> Scan<'_> {
        Scan { ranges: self, topic, open: None }
    }
}

impl Scan<'_> {
    /// The first offset from `offset` on whose span may have a producer timestamp in `times_ms`.
    pub fn skip(&self, mut offset: i64, times_ms: RangeInclusive<i64>) -> i64 {
        let ranges = self.ranges.0.lock();
        while let Some((least, greatest)) = ranges.get(&(self.topic, offset / SPAN_ENTRIES))
            && (greatest < times_ms.start() || least > times_ms.end())
        {
            offset = (offset / SPAN_ENTRIES + 1) * SPAN_ENTRIES;
        }
        offset
    }

    pub fn record(&mut self, &Entry { offset, producer_ms, .. }: &Entry) {
        let range = match self.open.take() {
            _ if offset % SPAN_ENTRIES == 0 => (producer_ms, producer_ms),
            Some((next, (least, greatest))) if next == offset => (least.min(producer_ms), greatest.max(producer_ms)),
            _ => return,
        };
        self.open = Some((offset + 1, range));

        if (offset + 1) % SPAN_ENTRIES == 0 {
            let mut ranges = self.ranges.0.lock();
            if ranges.len() == MAX_SPANS {
                ranges.clear();
            }
            ranges.insert((self.topic, offset / SPAN_ENTRIES), range);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_spans_without_a_match_are_skipped() {
        let ranges = TimeRanges::default();
        let mut scan = ranges.scan(TopicId::ZERO);
        // Span 1 has a late fragment, span 3 has a gap, and span 5 is incomplete.
        for offset in (0..5 * SPAN_ENTRIES + 9).filter(|offset| *offset != 3 * SPAN_ENTRIES + 1) {
            let producer_ms = if offset == SPAN_ENTRIES + 5 { -7 } else { offset };
            scan.record(&Entry { offset, producer_ms, ..Entry::default() });
        }
        let span =
            |from: i64, at: i64| ranges.scan(TopicId::ZERO).skip(from * SPAN_ENTRIES + 1, at..=at) / SPAN_ENTRIES;
        assert_eq!([span(0, 0), span(0, SPAN_ENTRIES - 1), span(0, -7), span(0, 2 * SPAN_ENTRIES)], [0, 0, 1, 2]);
        assert_eq!([span(0, i64::MAX), span(4, i64::MAX)], [3, 5]);
    }
}
