//! Decompresses the batches that a coordinator loads. The log compresses them on append if the topic's
//! `compression.type` was changed.

use bytes::{Bytes, BytesMut};
use millrace_coordinator::LogError;
use millrace_records::batch::set_codec;
use millrace_records::compression::decompress;
use millrace_records::{BatchView, HEADER_LEN, LOG_OVERHEAD, decompression_limit};

/// Splits `records` into batches and appends them to `out` uncompressed. Does not copy uncompressed batches.
///
/// # Errors
/// A batch is incomplete, fails to decompress, or exceeds the decompression limit.
pub fn decompress_batches(mut records: Bytes, out: &mut Vec<Bytes>) -> Result<(), LogError> {
    let damaged = |what: &str| LogError::Unknown(format!("a stored batch is damaged: {what}"));
    while !records.is_empty() {
        let view = BatchView::new(&records).ok_or_else(|| damaged("no header"))?;
        let length = usize::try_from(view.length_field()).map_err(|_| damaged("negative length"))? + LOG_OVERHEAD;
        if length < HEADER_LEN || length > records.len() {
            return Err(damaged("invalid length"));
        }
        let codec = view.codec();
        let batch = records.split_to(length);
        if codec == 0 {
            out.push(batch);
            continue;
        }
        let payload = &batch[HEADER_LEN..];
        let limit = decompression_limit(payload.len(), 0);
        let payload = decompress(codec, payload, limit).map_err(|_| damaged("decompression failed"))?;
        let mut rebuilt = BytesMut::with_capacity(HEADER_LEN + payload.len());
        rebuilt.extend_from_slice(&batch[..HEADER_LEN]);
        rebuilt.extend_from_slice(&payload);
        set_codec(&mut rebuilt, 0);
        out.push(rebuilt.freeze());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_records::Compression;
    use millrace_records::compression::compress;

    /// A batch with an opaque payload.
    fn batch(payload: &[u8], codec: u8) -> BytesMut {
        let mut bytes = BytesMut::zeroed(HEADER_LEN);
        bytes.extend_from_slice(payload);
        set_codec(&mut bytes, codec);
        bytes
    }

    #[test]
    fn decompresses_every_codec() {
        let payload = b"many records, many records, many records".repeat(20);
        let codecs = [
            (0, Compression::None),
            (1, Compression::Gzip(6)),
            (2, Compression::Snappy),
            (3, Compression::Lz4(9)),
            (4, Compression::Zstd(3)),
        ];
        let mut records = BytesMut::new();
        for (codec, compression) in codecs {
            records.extend_from_slice(&batch(&compress(compression, &payload).unwrap(), codec));
        }
        let mut out = Vec::new();
        decompress_batches(records.freeze(), &mut out).unwrap();
        let expected = batch(&payload, 0).freeze();
        assert_eq!(out, vec![expected; 5]);
    }

    #[test]
    fn rejects_damaged_batches() {
        let stored = batch(b"not gzip", 1).freeze();
        assert!(decompress_batches(stored, &mut Vec::new()).is_err());
        let stored = batch(b"x", 0).freeze();
        for len in 1..stored.len() {
            assert!(decompress_batches(stored.slice(..len), &mut Vec::new()).is_err());
        }
    }
}
