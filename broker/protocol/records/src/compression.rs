//! gzip, snappy, lz4 and zstd, with a limit on the decompressed size.
//!
//! Every codec is streamed, so a length declared in compressed data never causes an allocation.

use std::cell::Cell;
use std::io::{self, Read, Write};

use bytes::BytesMut;

use crate::error::DecodeError;
use crate::record::Source;
use crate::renumber::Renumbered;
use crate::{lz4_reader, snappy, zstd_reader};

/// A codec and its level (`compression.type`, `compression.<codec>.level`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    None,
    /// Level 1–9, or −1 for the library's default.
    Gzip(i32),
    Snappy,
    /// Level 1–17.
    Lz4(i32),
    Zstd(i32),
}

impl Compression {
    /// Every codec at Kafka's default level, indexed by [`Compression::id`].
    pub const ALL: [Compression; 5] =
        [Compression::None, Compression::Gzip(-1), Compression::Snappy, Compression::Lz4(9), Compression::Zstd(3)];

    /// Id in the batch attributes.
    pub fn id(self) -> u8 {
        match self {
            Compression::None => 0,
            Compression::Gzip(_) => 1,
            Compression::Snappy => 2,
            Compression::Lz4(_) => 3,
            Compression::Zstd(_) => 4,
        }
    }
}

/// Bytes that any compressed batch may decompress to.
pub const EXPANSION_BASE: u64 = 32 << 20;
/// Additional decompressed bytes allowed per compressed byte.
pub const EXPANSION_RATIO: u64 = 256;
/// Size of the decompression buffer in bytes.
const WINDOW: usize = 16 << 10;

thread_local! {
    /// The buffer of the thread's last [`StreamSource`].
    static SPARE_WINDOW: Cell<Option<Box<[u8]>>> = const { Cell::new(None) };
}

/// Maximum decompressed size of a batch of `compressed_len` bytes, given the topic's `max.message.bytes`.
pub fn decompression_limit(compressed_len: usize, max_message_bytes: usize) -> u64 {
    let base = EXPANSION_BASE.max(max_message_bytes as u64 * 2);
    base.saturating_add((compressed_len as u64).saturating_mul(EXPANSION_RATIO))
}

/// One codec's decompressor over a slice.
enum Decoder<'a> {
    Gzip(Box<flate2::bufread::MultiGzDecoder<&'a [u8]>>),
    Snappy(snappy::Reader<'a>),
    Lz4(lz4_reader::Reader<'a>),
    Zstd(zstd_reader::Reader<'a>),
}

impl<'a> Decoder<'a> {
    fn new(codec: u8, payload: &'a [u8]) -> io::Result<Decoder<'a>> {
        Ok(match codec {
            1 => Decoder::Gzip(Box::new(flate2::bufread::MultiGzDecoder::new(payload))),
            2 => Decoder::Snappy(snappy::Reader::new(payload)),
            3 => Decoder::Lz4(lz4_reader::Reader::new(payload)?),
            4 => Decoder::Zstd(zstd_reader::reader(payload)?),
            _ => return Err(io::ErrorKind::InvalidInput.into()),
        })
    }
}

impl Read for Decoder<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self {
            Decoder::Gzip(d) => d.read(out),
            Decoder::Snappy(d) => d.read(out),
            Decoder::Lz4(d) => d.read(out),
            Decoder::Zstd(d) => d.read(out),
        }
    }
}

/// A [`Source`] that decompresses up to a limit, in constant memory.
pub struct StreamSource<'a> {
    decoder: Decoder<'a>,
    window: Box<[u8]>,
    at: usize,
    end: usize,
    /// Bytes consumed before the current window.
    consumed: u64,
    limit: u64,
}

impl<'a> StreamSource<'a> {
    /// `codec` is 1–4.
    pub fn new(codec: u8, payload: &'a [u8], limit: u64) -> Result<StreamSource<'a>, DecodeError> {
        let decoder = Decoder::new(codec, payload).map_err(|_| DecodeError::Compression)?;
        let window = SPARE_WINDOW.take().unwrap_or_else(|| vec![0; WINDOW].into());
        Ok(StreamSource { decoder, window, at: 0, end: 0, consumed: 0, limit })
    }

    /// After [`Source::at_end`]: whether the codec's framing is incomplete. Consumers fail on such a batch. Reading it is no
    /// error here, because earlier releases have stored truncated lz4 frames.
    pub fn is_truncated(&self) -> bool {
        matches!(&self.decoder, Decoder::Lz4(reader) if reader.is_truncated())
    }

    /// Refills the window; false at the end of the stream.
    fn refill(&mut self) -> Result<bool, DecodeError> {
        self.consumed += self.end as u64;
        self.at = 0;
        self.end = 0;
        let n = self.decoder.read(&mut self.window).map_err(|_| DecodeError::Compression)?;
        self.end = n;
        if self.consumed + n as u64 > self.limit {
            return Err(DecodeError::LimitExceeded);
        }
        Ok(n > 0)
    }

    #[cold]
    fn byte_after_refill(&mut self) -> Result<u8, DecodeError> {
        if !self.refill()? {
            return Err(DecodeError::Truncated);
        }
        self.at = 1;
        Ok(self.window[0])
    }
}

impl Drop for StreamSource<'_> {
    fn drop(&mut self) {
        // Fails only while the thread ends.
        let _ = SPARE_WINDOW.try_with(|spare| spare.set(Some(std::mem::take(&mut self.window))));
    }
}

impl Source for StreamSource<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, DecodeError> {
        if self.at == self.end {
            return self.byte_after_refill();
        }
        self.at += 1;
        Ok(self.window[self.at - 1])
    }
    #[inline]
    fn skip(&mut self, mut n: usize) -> Result<(), DecodeError> {
        loop {
            let here = self.end - self.at;
            if n <= here {
                self.at += n;
                return Ok(());
            }
            n -= here;
            if !self.refill()? {
                return Err(DecodeError::Truncated);
            }
        }
    }
    fn position(&self) -> u64 {
        self.consumed + self.at as u64
    }
    fn at_end(&mut self) -> Result<bool, DecodeError> {
        Ok(self.at == self.end && !self.refill()?)
    }
}

/// Decompresses a whole payload of at most `limit` decompressed bytes.
pub fn decompress(codec: u8, payload: &[u8], limit: u64) -> Result<Vec<u8>, DecodeError> {
    if codec == 0 {
        return Ok(payload.to_vec());
    }
    let decoder = Decoder::new(codec, payload).map_err(|_| DecodeError::Compression)?;
    let mut out = Vec::new();
    decoder.take(limit.saturating_add(1)).read_to_end(&mut out).map_err(|_| DecodeError::Compression)?;
    if out.len() as u64 > limit {
        return Err(DecodeError::LimitExceeded);
    }
    Ok(out)
}

/// Compresses a payload the way Kafka's clients expect to read it.
pub fn compress(codec: Compression, payload: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    encode(codec, payload.len() as u64, &mut &*payload, &mut out)?;
    Ok(out)
}

/// Re-encodes a payload of `len` uncompressed bytes with another codec, in constant memory. Fails with
/// [`io::ErrorKind::FileTooLarge`] as soon as `out` would grow by more than `limit` bytes.
pub fn recompress(
    from: u8,
    payload: &[u8],
    len: u64,
    to: Compression,
    out: &mut BytesMut,
    limit: usize,
) -> io::Result<()> {
    encode_limited(to, len, &mut decompressed(from, payload)?, out, limit)
}

/// Like [`recompress`], and sets the offset deltas of the records, which must be well formed, to 0, 1, 2 …
pub fn recompress_renumbered(
    from: u8,
    payload: &[u8],
    to: Compression,
    out: &mut BytesMut,
    limit: usize,
) -> io::Result<()> {
    // The deltas are varints, so the size changes, and zstd needs it in advance.
    let len = io::copy(&mut Renumbered::new(decompressed(from, payload)?), &mut io::sink())?;
    encode_limited(to, len, &mut Renumbered::new(decompressed(from, payload)?), out, limit)
}

pub(crate) fn decompressed(codec: u8, payload: &[u8]) -> io::Result<Box<dyn Read + '_>> {
    Ok(if codec == 0 { Box::new(payload) } else { Box::new(Decoder::new(codec, payload)?) })
}

fn encode_limited(to: Compression, len: u64, from: &mut dyn Read, out: &mut BytesMut, limit: usize) -> io::Result<()> {
    let mut out = LimitedWriter { out, left: limit, exceeded: false };
    let done = encode(to, len, from, &mut out);
    // The encoders may replace the writer's error with their own.
    if out.exceeded { Err(io::ErrorKind::FileTooLarge.into()) } else { done }
}

/// A writer that fails after `left` bytes.
struct LimitedWriter<'a> {
    out: &'a mut BytesMut,
    left: usize,
    exceeded: bool,
}

impl Write for LimitedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(left) = self.left.checked_sub(bytes.len()) else {
            self.exceeded = true;
            return Err(io::ErrorKind::FileTooLarge.into());
        };
        self.left = left;
        self.out.extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Compresses `from`, which holds `len` bytes.
fn encode(codec: Compression, len: u64, from: &mut dyn Read, to: &mut dyn Write) -> io::Result<()> {
    match codec {
        Compression::None => io::copy(from, to).map(|_| ()),
        Compression::Gzip(level) => {
            let level = u32::try_from(level).map_or(flate2::Compression::default(), flate2::Compression::new);
            let mut encoder = flate2::write::GzEncoder::new(to, level);
            io::copy(from, &mut encoder)?;
            encoder.finish().map(|_| ())
        }
        Compression::Snappy => snappy::write(from, to),
        Compression::Lz4(level) => {
            // Java's reader rejects linked blocks and does not verify block checksums.
            let mut encoder = lz4::EncoderBuilder::new()
                .level(level.max(0) as u32)
                .block_size(lz4::BlockSize::Max64KB)
                .block_mode(lz4::BlockMode::Independent)
                .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                .checksum(lz4::ContentChecksum::NoChecksum)
                .build(to)?;
            io::copy(from, &mut encoder)?;
            encoder.finish().1
        }
        Compression::Zstd(level) => {
            let mut encoder = zstd::stream::write::Encoder::new(to, level)?;
            // Without a known size, high levels allocate hundreds of MB.
            encoder.set_pledged_src_size(Some(len))?;
            io::copy(from, &mut encoder)?;
            encoder.finish().map(|_| ())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn codecs() -> impl Iterator<Item = Compression> {
        Compression::ALL.into_iter().skip(1)
    }

    fn drain(source: &mut StreamSource<'_>) -> Result<Vec<u8>, DecodeError> {
        let mut out = Vec::new();
        while !source.at_end()? {
            out.push(source.byte()?);
        }
        Ok(out)
    }

    /// The result of the library's own reader, which has a new context.
    fn decompress_alone(codec: u8, payload: &[u8]) -> Option<Vec<u8>> {
        let mut reader: Box<dyn Read> = match codec {
            3 => Box::new(lz4::Decoder::new(payload).unwrap()),
            _ => Box::new(zstd::Decoder::with_buffer(payload).unwrap()),
        };

        let mut out = Vec::new();
        reader.read_to_end(&mut out).ok().map(|_| out)
    }

    /// Frames as Kafka's clients write them, and with linked blocks, large blocks and checksums.
    fn frames(data: &[u8]) -> Vec<(u8, Vec<u8>)> {
        let mut frames = vec![(4, zstd::encode_all(data, 3).unwrap())];
        frames.extend(Compression::ALL[3..].iter().map(|codec| (codec.id(), compress(*codec, data).unwrap())));

        for size in [lz4::BlockSize::Max64KB, lz4::BlockSize::Max1MB] {
            let mut encoder = lz4::EncoderBuilder::new().block_size(size).build(Vec::new()).unwrap();
            encoder.write_all(data).unwrap();
            frames.push((3, encoder.finish().0));
        }
        frames
    }

    proptest! {
        #[test]
        fn a_reused_context_decodes_like_a_new_one(
            seed in proptest::collection::vec(any::<u8>(), 1..2_000),
            times in 1usize..100,
            at in any::<prop::sample::Index>(),
            with in any::<u8>(),
        ) {
            for (codec, frame) in frames(&seed.repeat(times)) {
                let at = at.index(frame.len());
                let mut changed = frame.clone();
                changed[at] = with;

                for payload in [&changed, &frame[..at], &frame.repeat(2), &[&frame[..], &[with]].concat(), &frame] {
                    // Leaves the context in the middle of a frame.
                    let _ = StreamSource::new(codec, &frame, u64::MAX).unwrap().byte();

                    let expected = decompress_alone(codec, payload);
                    prop_assert!(decompress(codec, payload, u64::MAX).ok() == expected, "codec {codec}");
                    let mut source = StreamSource::new(codec, payload, u64::MAX).unwrap();
                    let len = expected.as_ref().map_or(usize::MAX, Vec::len);
                    prop_assert_eq!(source.skip(len).and_then(|()| source.at_end()) == Ok(true), expected.is_some());
                }
            }
        }

        #[test]
        fn every_codec_round_trips(seed in proptest::collection::vec(any::<u8>(), 0..300), times in 1usize..400) {
            let data = seed.repeat(times);
            for codec in codecs() {
                let compressed = compress(codec, &data).unwrap();
                let limit = data.len() as u64;
                prop_assert_eq!(decompress(codec.id(), &compressed, limit).unwrap(), data.clone());
                let mut source = StreamSource::new(codec.id(), &compressed, limit).unwrap();
                prop_assert_eq!(drain(&mut source).unwrap(), data.clone());
            }
        }

        #[test]
        fn corrupt_data_never_panics(seed in proptest::collection::vec(any::<u8>(), 1..300), at in any::<prop::sample::Index>(), with in any::<u8>()) {
            let data = seed.repeat(50);
            for codec in codecs() {
                let mut compressed = compress(codec, &data).unwrap();
                let at = at.index(compressed.len());
                compressed[at] = with;
                let _ = decompress(codec.id(), &compressed, 1 << 20);
                if let Ok(mut source) = StreamSource::new(codec.id(), &compressed, 1 << 20) {
                    let _ = drain(&mut source);
                }
            }
        }
    }

    #[test]
    fn a_raw_snappy_block_is_read() {
        let data = vec![7u8; 5000];
        let compressed = snap::raw::Encoder::new().compress_vec(&data).unwrap();
        assert_eq!(decompress(2, &compressed, 5000).unwrap(), data);
    }

    #[test]
    fn decompression_bombs_stop_at_the_limit() {
        let zeros = vec![0u8; 8 << 20];
        for codec in codecs() {
            let compressed = compress(codec, &zeros).unwrap();
            let mut source = StreamSource::new(codec.id(), &compressed, 1 << 20).unwrap();
            assert_eq!(source.skip(zeros.len()), Err(DecodeError::LimitExceeded), "{codec:?}");
            assert_eq!(decompress(codec.id(), &compressed, 1 << 20), Err(DecodeError::LimitExceeded), "{codec:?}");
        }
    }

    #[test]
    fn a_declared_snappy_length_allocates_nothing() {
        // A raw block that claims 4 GiB − 1 and holds three bytes.
        let claim = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 1, 2];
        assert_eq!(decompress(2, &claim, u64::MAX), Err(DecodeError::Compression));
    }
}
