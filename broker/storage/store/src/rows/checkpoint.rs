//! The checkpoint row: where journal replay starts.
//!
//! ```text
//! 'J'  →  version u8 ‖ next group u64 ‖ next segment u64 ‖ incarnation u64
//! ```

use super::codec::{Reader, VERSION};

pub(crate) const CHECKPOINT_KEY: &[u8] = b"J";

/// How far the journal has been ingested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Checkpoint {
    /// The first group that is not in RocksDB.
    pub next_group: u64,
    /// Segments below this number are ingested.
    pub next_segment: u64,
    /// Increases with every open; see [`crate::journal::frame`].
    pub incarnation: u64,
}

impl Checkpoint {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        for n in [self.next_group, self.next_segment, self.incarnation] {
            out.extend_from_slice(&n.to_le_bytes());
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Checkpoint> {
        let mut reader = Reader(bytes);
        if reader.u8()? != VERSION {
            return None;
        }
        Some(Checkpoint { next_group: reader.u64_le()?, next_segment: reader.u64_le()?, incarnation: reader.u64_le()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checkpoint_row_round_trips() {
        let checkpoint = Checkpoint { next_group: 1, next_segment: 2, incarnation: 3 };
        assert_eq!(Checkpoint::decode(&checkpoint.encode()), Some(checkpoint));
    }
}
