//! A block: consecutive batches of one partition, and the aborted transactions that overlap them.
//!
//! ```text
//! version:u8 count:u32 (producer id:i64 first offset:i64 marker offset:i64)* batch*
//! ```
//!
//! A marker that follows the block is stored as the block's end offset, so equal batches give equal bytes.

use bytes::{Buf, BufMut, Bytes};
use millrace_log::CompletedTxn;
use millrace_records::{BatchView, HEADER_LEN};

const VERSION: u8 = 1;
const PREFIX_BYTES: usize = 5;
const ABORTED_BYTES: usize = 24;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Block {
    pub aborted: Vec<CompletedTxn>,
    /// Whole batches.
    batches: Bytes,
}

impl Block {
    /// Keeps those of `aborted` that overlap the batches.
    pub fn encode(batches: &[Bytes], aborted: impl Iterator<Item = CompletedTxn>) -> Bytes {
        let mut out = Vec::new();
        Block::encode_into(&mut out, batches, aborted);
        out.into()
    }

    pub(crate) fn encode_into(out: &mut Vec<u8>, batches: &[Bytes], aborted: impl Iterator<Item = CompletedTxn>) {
        let start = batches.first().and_then(|bytes| BatchView::new(bytes)).map_or(0, |first| first.base_offset());
        let end = batches.last().and_then(|bytes| BatchView::new(bytes)).map_or(0, |last| last.last_offset() + 1);
        let mut aborted: Vec<_> = aborted.filter(|txn| txn.marker_offset >= start && txn.first_offset < end).collect();
        aborted.sort_by_key(|txn| (txn.first_offset, txn.producer_id));

        let batch_bytes: usize = batches.iter().map(Bytes::len).sum();
        out.reserve_exact(PREFIX_BYTES + aborted.len() * ABORTED_BYTES + batch_bytes);
        out.put_u8(VERSION);
        out.put_u32(aborted.len() as u32);
        for txn in aborted {
            out.put_i64(txn.producer_id);
            out.put_i64(txn.first_offset);
            out.put_i64(txn.marker_offset.min(end));
        }
        for batch in batches {
            out.put_slice(batch);
        }
    }

    /// `None` if the bytes are malformed.
    pub fn decode(mut bytes: Bytes) -> Option<Block> {
        if bytes.try_get_u8().ok()? != VERSION {
            return None;
        }

        let mut aborted = Vec::new();
        for _ in 0..bytes.try_get_u32().ok()? {
            aborted.push(CompletedTxn {
                producer_id: bytes.try_get_i64().ok()?,
                first_offset: bytes.try_get_i64().ok()?,
                marker_offset: bytes.try_get_i64().ok()?,
                committed: false,
            });
        }

        let block = Block { aborted, batches: bytes };
        let whole_bytes: usize = block.batches().map(|batch| batch.bytes().len()).sum();
        (whole_bytes == block.batches.len()).then_some(block)
    }

    pub fn batches(&self) -> impl Iterator<Item = BatchView<'_>> {
        let mut rest = &self.batches[..];
        std::iter::from_fn(move || {
            let size = BatchView::new(rest)?.size().filter(|size| *size >= HEADER_LEN)?;
            let batch;
            (batch, rest) = rest.split_at_checked(size)?;
            BatchView::new(batch)
        })
    }

    /// The batches that end at or after `offset`.
    pub fn batches_from(&self, offset: i64) -> impl Iterator<Item = BatchView<'_>> {
        self.batches().skip_while(move |batch| batch.last_offset() < offset)
    }

    /// The bytes of one of this block's batches, without a copy.
    pub fn share(&self, batch: BatchView<'_>) -> Bytes {
        self.batches.slice_ref(batch.bytes())
    }
}
