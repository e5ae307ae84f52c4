//! Transaction markers: control batches with one record (KIP-98).
//!
//! ```text
//! key    version i16 │ type i16 (0 abort, 1 commit)
//! value  version i16 │ coordinator epoch i32
//! ```

use bytes::BytesMut;

use crate::batch::{BatchHeader, BatchView, CONTROL_BIT, TRANSACTIONAL_BIT};
use crate::record::{Record, Records, put_record};

/// The end of a producer's transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    /// False if the transaction was aborted.
    pub committed: bool,
}

impl Marker {
    /// `None` for any other batch, and for a marker that compaction has emptied.
    pub fn read(batch: BatchView<'_>) -> Option<Marker> {
        if !batch.is_control() {
            return None;
        }

        let record = Records::new(batch.payload(), batch.count().min(1)).next()?.ok()?;
        let committed = match record.key?.get(2..4)? {
            [0, 0] => false,
            [0, 1] => true,
            _ => return None,
        };
        let coordinator_epoch = i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?);
        let producer_id = batch.producer_id();
        let producer_epoch = batch.producer_epoch();
        Some(Marker { producer_id, producer_epoch, coordinator_epoch, committed })
    }

    /// Encodes the control batch. `timestamp` is in ms since 1970.
    pub fn encode(self, timestamp: i64) -> BytesMut {
        let key = [0, 0, 0, u8::from(self.committed)];
        let [a, b, c, d] = self.coordinator_epoch.to_be_bytes();
        let mut payload = Vec::new();
        let value = [0, 0, a, b, c, d];
        let record = Record { timestamp_delta: 0, offset_delta: 0, key: Some(&key), value: Some(&value) };
        put_record(&mut payload, record, &[]);
        let Marker { producer_id, producer_epoch, .. } = self;
        let attributes = TRANSACTIONAL_BIT | CONTROL_BIT;
        BatchHeader { attributes, producer_id, producer_epoch, ..BatchHeader::new(1, timestamp) }.encode(&payload)
    }
}
