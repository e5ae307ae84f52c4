//! The leader epochs and producers at the end of a partition's uploaded batches, from which a replica without those
//! batches starts.
//!
//! ```text
//! length:u32 epochs   (producer id:i64 length:u8 producer)*      as in `rows.rs`
//! ```

use bytes::BufMut;
use millrace_records::{BatchView, Marker};

use crate::epochs::Epochs;
use crate::producer::{Producer, Producers};
use crate::state::LogState;
use crate::transactions::CompletedTxn;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteState {
    pub epochs: Epochs,
    pub producers: Producers,
}

impl RemoteState {
    pub fn apply(&mut self, batch: BatchView<'_>) {
        self.epochs.assign(batch.leader_epoch(), batch.base_offset());
        self.producers.apply(batch);
    }

    /// Continues this state with `later`, which has all leader epochs and open transactions, but lacks what
    /// [`RemoteState::split_off_idle`] has removed from it.
    pub fn extend(&mut self, later: RemoteState) {
        self.epochs = later.epochs;
        for (id, producer) in later.producers.iter() {
            let merged = self.producers.get(id).map_or(*producer, |earlier| earlier.followed_by(producer));
            self.producers.insert(id, merged);
        }
    }

    /// Removes and returns the producers without an open transaction.
    pub fn split_off_idle(&mut self) -> RemoteState {
        let idle = self.select(|producer| producer.txn_first_offset < 0);
        self.producers = self.select(|producer| producer.txn_first_offset >= 0);
        RemoteState { epochs: Epochs::default(), producers: idle }
    }

    /// Removes the producers that have been idle for `expiration_ms`, and those beyond the `limit` most recent ones.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64, limit: usize) {
        let mut oldest_ms = i64::MIN;
        if self.producers.len() > limit {
            let mut times: Vec<i64> = self.producers.iter().map(|(_, producer)| producer.last_timestamp).collect();
            let dropped = times.len() - limit;
            oldest_ms = *times.select_nth_unstable(dropped).1;
        }

        self.producers = self.select(|producer| {
            let is_recent = producer.last_timestamp >= oldest_ms && !producer.is_expired(now_ms, expiration_ms);
            is_recent || producer.txn_first_offset >= 0
        });
    }

    fn select(&self, selects: impl Fn(&Producer) -> bool) -> Producers {
        let mut selected = Producers::default();
        for (id, producer) in self.producers.iter().filter(|(_, producer)| selects(producer)) {
            selected.insert(id, *producer);
        }
        selected
    }

    /// The markers that end the open transactions. Those that are not among `aborted` commit.
    pub fn closing_markers(&self, aborted: &[CompletedTxn]) -> Vec<Marker> {
        let open = self.producers.iter().filter(|(_, producer)| producer.txn_first_offset >= 0);
        open.map(|(producer_id, producer)| Marker {
            producer_id,
            producer_epoch: producer.epoch,
            coordinator_epoch: producer.coordinator_epoch,
            committed: !aborted
                .iter()
                .any(|txn| txn.producer_id == producer_id && txn.marker_offset > producer.last_offset()),
        })
        .collect()
    }

    pub(crate) fn into_log_state(self) -> LogState {
        LogState { epochs: self.epochs, producers: self.producers, ..LogState::default() }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut part = Vec::new();
        self.epochs.encode(&mut part);
        let mut out = Vec::new();
        out.put_u32(part.len() as u32);
        out.put_slice(&part);

        for (id, producer) in self.producers.iter() {
            part.clear();
            producer.encode(&mut part);
            out.put_i64(id);
            out.put_u8(part.len() as u8);
            out.put_slice(&part);
        }
        out
    }

    /// `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<RemoteState> {
        let (len, rest) = bytes.split_first_chunk()?;
        let (epochs, mut rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        let mut state = RemoteState { epochs: Epochs::decode(epochs)?, producers: Producers::default() };

        while !rest.is_empty() {
            let (id, after_id) = rest.split_first_chunk()?;
            let (len, after_len) = after_id.split_first()?;
            let (producer, next) = after_len.split_at_checked(usize::from(*len))?;
            state.producers.insert(i64::from_be_bytes(*id), Producer::decode(producer)?);
            rest = next;
        }
        Some(state)
    }
}
