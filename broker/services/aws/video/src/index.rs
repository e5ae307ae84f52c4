//! The index entry that commits a fragment. It is stored as JSON.

use millrace_aws::Timestamp;
use serde::{Deserialize, Serialize};

pub const NS_PER_MS: i64 = 1_000_000;
/// A fragment number is its server timestamp in milliseconds times this, plus a random part.
pub const NUMBERS_PER_MS: i64 = 1_000_000;
/// A larger gap between two fragments is a discontinuity.
const MAX_GAP_NS: i64 = 1_000_000_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Clock {
    ProducerTimestamp,
    #[default]
    ServerTimestamp,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// In the index partition.
    #[serde(skip)]
    pub offset: i64,
    pub number: i64,
    pub producer_ms: i64,
    /// From the fragment's timecode to the first frame of the video track.
    pub lead_ns: i64,
    /// Of the video track.
    pub duration_ns: i64,
    /// The Matroska timestamp of the earliest frame.
    pub start_ns: i64,
    /// From that frame to the end of the last frame of any track.
    pub extent_ns: i64,
    /// Where the earliest frame lies on the stream's timeline, which has no discontinuities. MP4 timestamps are on it.
    pub position_ns: i64,
    /// The number of discontinuities up to this fragment.
    pub discontinuities: i64,
    /// Whether decoding can start here.
    pub starts_with_keyframe: bool,
    /// Differs between fragments whose tracks differ.
    pub tracks_hash: u64,
    /// The length of the header and the tags that precede the cluster.
    pub cluster_start: usize,
    /// With the header and the tags.
    pub bytes: usize,
    /// Offsets in the media partition.
    pub chunks: Vec<i64>,
}

impl Entry {
    pub fn server_ms(&self) -> i64 {
        self.number / NUMBERS_PER_MS
    }

    pub fn time_ms(&self, clock: Clock) -> i64 {
        match clock {
            Clock::ProducerTimestamp => self.producer_ms,
            Clock::ServerTimestamp => self.server_ms(),
        }
    }

    pub fn duration_ms(&self) -> i64 {
        (self.duration_ns + NS_PER_MS / 2) / NS_PER_MS
    }

    pub fn contains(&self, clock: Clock, time_ms: i64) -> bool {
        let length_ms = self.lead_ns / NS_PER_MS + self.duration_ms();
        (self.time_ms(clock)..self.time_ms(clock) + length_ms.max(1)).contains(&time_ms)
    }

    /// Whether a video frame of this fragment is displayed at that producer timestamp. Audio can start earlier.
    pub fn displays(&self, time_ms: i64) -> bool {
        (0..self.duration_ms()).contains(&(time_ms - self.producer_ms - self.lead_ns / NS_PER_MS))
    }

    /// Whether the fragment ended within the last `age_ms`.
    pub fn is_recent(&self, age_ms: i64) -> bool {
        self.server_ms() + self.duration_ms() + age_ms >= Timestamp::now().0
    }

    /// Whether a fragment that starts `distance_ns` after this one continues it.
    pub fn is_continued_after(&self, distance_ns: i64) -> bool {
        (0..=self.extent_ns + MAX_GAP_NS).contains(&distance_ns)
    }

    /// Places this fragment on the timeline. Timestamps are comparable only within one upload.
    pub fn follow(&mut self, previous: &Entry, is_same_upload: bool) {
        let distance = self.start_ns - previous.start_ns;
        let continues =
            is_same_upload && self.tracks_hash == previous.tracks_hash && previous.is_continued_after(distance);
        self.position_ns = previous.position_ns + if continues { distance } else { previous.extent_ns };
        self.discontinuities = previous.discontinuities + i64::from(!continues);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_format_is_stable() {
        let stored = r#"{"number":1,"producer_ms":2,"lead_ns":12,"duration_ns":3,"start_ns":4,"extent_ns":11,"position_ns":5,"discontinuities":6,"starts_with_keyframe":true,"tracks_hash":7,"cluster_start":8,"bytes":9,"chunks":[10]}"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Entry>(stored).unwrap()).unwrap(), stored);
    }

    #[test]
    fn the_timeline_closes_gaps() {
        let previous = Entry { start_ns: 100, extent_ns: 50, position_ns: 1000, ..Entry::default() };
        let placed = |start_ns, is_same_upload| {
            let mut entry = Entry { start_ns, ..Entry::default() };
            entry.follow(&previous, is_same_upload);
            (entry.position_ns, entry.discontinuities)
        };
        assert_eq!([placed(160, true), placed(160, false), placed(1 << 40, true)], [(1060, 0), (1050, 1), (1050, 1)]);
    }
}
