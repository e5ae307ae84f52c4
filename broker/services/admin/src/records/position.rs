//! Parses positions and resolves them to offsets.

use std::collections::BTreeMap;
use std::str::FromStr;

use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::consumer::FetchRange;
use millrace_client::{Client, Offsets, TopicPartition};
use millrace_wire::messages::MetadataResponse;

use crate::error::Error;
use crate::timestamp::moment;

/// A start or end position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    Begin,
    End,
    Offset(i64),
    /// The first record at or after this time, in epoch milliseconds.
    Time(i64),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Position, String> {
        match text {
            "begin" | "beginning" | "start" | "earliest" => Ok(Position::Begin),
            "end" | "latest" => Ok(Position::End),
            _ => match text.parse::<i64>() {
                Ok(offset) if offset >= 0 => Ok(Position::Offset(offset)),
                // ListOffsets gives negative times other meanings.
                _ => moment(text)
                    .map(|ms| Position::Time(ms.max(0)))
                    .map_err(|why| format!("{why}, or begin, end or an offset")),
            },
        }
    }
}

impl Position {
    /// Resolves the position in each partition, clamped to its start and end.
    pub fn within(self, bounds: &Bounds, at: &Offsets) -> Offsets {
        let one = |(key, (begin, end)): (&_, &(i64, i64))| {
            let offset = match self {
                Position::Begin => *begin,
                Position::End => *end,
                Position::Offset(offset) => offset,
                // No record is that recent.
                Position::Time(_) => at.get(key).copied().filter(|offset| *offset >= 0).unwrap_or(*end),
            };
            (Clone::clone(key), offset.clamp(*begin, *end))
        };
        bounds.0.iter().map(one).collect()
    }
}

/// The start and end offsets of partitions.
pub struct Bounds(pub BTreeMap<(String, i32), (i64, i64)>);

impl Bounds {
    /// Queries the leaders, waiting for elections in progress.
    ///
    /// # Errors
    /// Names the first partition without a responsive leader.
    pub async fn of(
        client: &Client,
        metadata: &MetadataResponse,
        wanted: impl Fn(&str, i32) -> bool,
    ) -> Result<Bounds, Error> {
        let begins = client.list_all_offsets(metadata, &wanted, EARLIEST).await?;
        let ends = client.list_all_offsets(metadata, &wanted, LATEST).await?;
        let bounds = |(key, begin): (TopicPartition, i64)| {
            let end = ends.get(&key).map_or(begin, |end| begin.max(*end));
            (key, (begin, end))
        };
        Ok(Bounds(begins.into_iter().map(bounds).collect()))
    }

    /// Resolves a position to offsets.
    pub async fn find(&self, client: &Client, metadata: &MetadataResponse, place: Position) -> Result<Offsets, Error> {
        let wanted = |topic: &str, partition| self.0.contains_key(&(topic.to_owned(), partition));
        let at = match place {
            Position::Time(ms) => client.list_all_offsets(metadata, wanted, ms).await?,
            Position::Begin | Position::End | Position::Offset(_) => Offsets::new(),
        };
        Ok(place.within(self, &at))
    }

    /// The offsets this far before each end.
    pub fn last(&self, count: i64) -> Offsets {
        let one = |(key, (begin, end)): (&(String, i32), &(i64, i64))| (key.clone(), (end - count).max(*begin));
        self.0.iter().map(one).collect()
    }
}

/// Builds the offset ranges for a [`millrace_client::consumer::PartitionReader`].
pub fn between(from: &Offsets, to: &Offsets) -> Vec<FetchRange> {
    let one = |(key, from): (&(String, i32), &i64)| FetchRange {
        partition: key.clone(),
        from: *from,
        to: to.get(key).copied(),
    };
    from.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timestamp::now_ms;

    #[test]
    fn parses_positions() {
        let read = |text: &str| text.parse::<Position>();
        assert_eq!(read("begin"), Ok(Position::Begin));
        assert_eq!(read("42"), Ok(Position::Offset(42)));
        assert_eq!(read("@1769846400000"), Ok(Position::Time(1_769_846_400_000)));
        assert_eq!(read("2026-01-31T08:00:00Z"), Ok(Position::Time(1_769_846_400_000)));
        let before = now_ms();
        assert!(matches!(read("10m"), Ok(Position::Time(at)) if (before..=now_ms()).contains(&(at + 600_000))));
        assert_eq!(read("1970-01-02"), Ok(Position::Time(86_400_000)));
        for negative in ["@-1", "@-3", "1969-12-31T23:59:59.999Z"] {
            assert_eq!(read(negative), Ok(Position::Time(0)), "{negative}");
        }
        assert!(["-1", "soon", "5x", "m", "2026-02-31"].iter().all(|text| read(text).is_err()));
    }

    #[test]
    fn positions_are_clamped_to_the_partition() {
        let key = ("t".to_owned(), 0);
        let bounds = Bounds([(key.clone(), (5, 9))].into());
        let at = |place: Position, found: i64| place.within(&bounds, &[(key.clone(), found)].into())[&key];
        assert_eq!(at(Position::Offset(2), 0), 5);
        assert_eq!(at(Position::Offset(12), 0), 9);
        assert_eq!(at(Position::Time(1), 7), 7);
        assert_eq!(at(Position::Time(1), -1), 9);
        assert_eq!(bounds.last(2)[&key], 7);
    }
}
