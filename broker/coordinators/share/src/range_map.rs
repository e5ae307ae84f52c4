//! A run-length map from offsets to values, so that work and memory follow the number of ranges, not of records.

/// The offsets `first..=last`, which all have `value`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span<V> {
    pub first: i64,
    pub last: i64,
    pub value: V,
}

impl<V> Span<V> {
    /// The number of offsets.
    pub fn count(&self) -> i64 {
        self.last - self.first + 1
    }

    pub(crate) fn with<T>(&self, value: T) -> Span<T> {
        Span { first: self.first, last: self.last, value }
    }
}

/// The highest offset that a map can hold. The offset after it is still an `i64`.
pub const MAX_OFFSET: i64 = i64::MAX - 1;

/// Sorted, disjoint spans within `0..=MAX_OFFSET`. Adjacent spans have different values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeMap<V>(Vec<Span<V>>);

impl<V> Default for RangeMap<V> {
    fn default() -> Self {
        RangeMap(Vec::new())
    }
}

impl<V: Copy + PartialEq> RangeMap<V> {
    pub fn spans(&self) -> &[Span<V>] {
        &self.0
    }

    /// Covers `first..=last` in order. Offsets without a value have `None`.
    pub fn pieces(&self, mut first: i64, last: i64) -> impl Iterator<Item = Span<Option<V>>> {
        let mut rest = &self.0[self.0.partition_point(|span| span.last < first)..];
        std::iter::from_fn(move || {
            if first > last {
                return None;
            }

            let piece = match rest.first() {
                Some(span) if span.first <= first => {
                    rest = &rest[1..];
                    Span { first, last: span.last.min(last), value: Some(span.value) }
                }
                Some(span) => Span { first, last: last.min(span.first - 1), value: None },
                None => Span { first, last, value: None },
            };

            first = piece.last + 1;
            Some(piece)
        })
    }

    /// Replaces the values of `edits`, which must be sorted and disjoint.
    pub fn overlay(&mut self, edits: &[Span<V>]) {
        if edits.is_empty() {
            return;
        }

        let mut merged = RangeMap(Vec::with_capacity(self.0.len() + edits.len() + 1));
        let mut from = 0;
        for edit in edits {
            debug_assert!(from <= edit.first && edit.first <= edit.last);
            merged.copy(self, from, edit.first - 1);
            merged.push(*edit);
            from = edit.last + 1;
        }

        merged.copy(self, from, MAX_OFFSET);
        *self = merged;
    }

    /// Forgets the offsets below `start`.
    pub fn trim(&mut self, start: i64) {
        self.0.drain(..self.0.partition_point(|span| span.last < start));
        if let Some(span) = self.0.first_mut() {
            span.first = span.first.max(start);
        }
    }

    fn copy(&mut self, source: &Self, first: i64, last: i64) {
        for span in source.pieces(first, last).filter_map(|piece| Some(piece.with(piece.value?))) {
            self.push(span);
        }
    }

    fn push(&mut self, span: Span<V>) {
        match self.0.last_mut() {
            Some(previous) if previous.last + 1 == span.first && previous.value == span.value => {
                previous.last = span.last;
            }
            _ => self.0.push(span),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn matches_an_array(steps in vec((vec((0..6i64, 0..6i64, 0..3u8), 0..5), 0..20i64), 1..12)) {
            let (mut map, mut model) = (RangeMap::default(), [None; 64]);
            for (edits, start) in steps {
                let mut next = 0;
                let edits = Vec::from_iter(edits.into_iter().map(|(skip, extra, value)| {
                    let span = Span { first: next + skip, last: next + skip + extra, value };
                    model[span.first as usize..=span.last as usize].fill(Some(value));
                    next = span.last + 1;
                    span
                }));
                map.overlay(&edits);
                map.trim(start);
                model[..start as usize].fill(None);
                let values = map.pieces(0, 63).flat_map(|piece| (piece.first..=piece.last).map(move |_| piece.value));
                prop_assert_eq!(Vec::from_iter(values), model);
                let runs = model.chunk_by(|a, b| a == b).filter(|run| run[0].is_some()).count();
                prop_assert_eq!(map.spans().len(), runs);
            }
        }
    }
}
