//! Reads the batches of an extent from their positions in the data file, and verifies their checksums.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

use bytes::Bytes;
use crc_fast::crc32_iscsi;

use crate::api::{BatchMeta, ReadChunk};
use crate::rows::Place;

/// Batches with at most this many bytes between them are read together.
const MAX_GAP: u64 = 1 << 10;
/// A span ends after this many bytes, so that it is still in the CPU cache when it is verified.
const SPAN_BYTES: u64 = 256 << 10;

/// Consecutive batches that one system call reads.
pub(super) struct Span<'a> {
    pub bytes: Range<u64>,
    batches: &'a [BatchMeta],
    places: &'a [Place],
}

impl Span<'_> {
    fn len(&self) -> usize {
        (self.bytes.end - self.bytes.start) as usize
    }

    /// The range of each batch within the span, and its checksum.
    fn parts(&self) -> impl Iterator<Item = (Range<usize>, u32)> {
        self.batches.iter().zip(self.places).map(|(batch, place)| {
            let start = (place.slot.position() - self.bytes.start) as usize;
            (start..start + batch.size as usize, place.checksum)
        })
    }
}

pub(super) fn spans<'a>(batches: &'a [BatchMeta], places: &'a [Place]) -> Vec<Span<'a>> {
    let mut spans: Vec<Span<'a>> = Vec::new();
    let mut first = 0;
    for (index, (batch, place)) in batches.iter().zip(places).enumerate() {
        let mut bytes = place.slot.position()..place.slot.range(batch.size).end;

        match spans.pop_if(|last| can_extend(last, bytes.start)) {
            Some(last) => bytes.start = last.bytes.start,
            None => first = index,
        }
        spans.push(Span { bytes, batches: &batches[first..=index], places: &places[first..=index] });
    }
    spans
}

fn can_extend(span: &Span<'_>, next_start: u64) -> bool {
    (span.bytes.end..=span.bytes.end + MAX_GAP).contains(&next_start) && (span.len() as u64) < SPAN_BYTES
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Yes,
    /// Fails with [`io::ErrorKind::WouldBlock`] unless the bytes are in the page cache.
    No,
}

/// Adds the batches of `spans` to `chunk`, up to the first that fails. They share one buffer. If the read would have to
/// wait, `on_miss` decides whether it does.
pub(super) fn read(
    file: &File,
    spans: &[Span<'_>],
    wait: &mut Wait,
    on_miss: &mut dyn FnMut() -> Wait,
    chunk: &mut ReadChunk,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(spans.iter().map(Span::len).sum());
    let mut verified = Vec::with_capacity(spans.iter().map(|span| span.batches.len()).sum());

    let read = spans.iter().try_for_each(|span| {
        let start = buffer.len();
        while buffer.len() < start + span.len() {
            let position = span.bytes.start + (buffer.len() - start) as u64;
            match append(file, position..span.bytes.end, *wait, &mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Not every file system can read without waiting.
                Err(_) if *wait == Wait::No => {
                    *wait = on_miss();
                    if *wait == Wait::No {
                        return Err(io::ErrorKind::WouldBlock.into());
                    }
                }
                appended => appended?,
            }
        }

        for (range, checksum) in span.parts() {
            let batch = start + range.start..start + range.end;
            if crc32_iscsi(&buffer[batch.clone()]) != checksum {
                let position = span.bytes.start + range.start as u64;
                return Err(io::Error::other(format!("the batch at byte {position} fails its checksum")));
            }
            verified.push(batch);
        }
        Ok(())
    });

    let buffer = Bytes::from(buffer);
    chunk.bytes += verified.iter().map(Range::len).sum::<usize>();
    chunk.batches.extend(verified.into_iter().map(|batch| buffer.slice(batch)));
    read
}

/// Whether byte `at` can be read without waiting.
pub(super) fn is_cached(file: &File, at: u64) -> bool {
    append(file, at..at + 1, Wait::No, &mut Vec::with_capacity(1)).is_ok()
}

/// Appends at least the first byte of the range to `buffer`, without initializing its memory first.
fn append(file: &File, bytes: Range<u64>, wait: Wait, buffer: &mut Vec<u8>) -> io::Result<()> {
    let spare = &mut buffer.spare_capacity_mut()[..(bytes.end - bytes.start) as usize];
    let vector = libc::iovec { iov_base: spare.as_mut_ptr().cast(), iov_len: spare.len() };
    let flags = if wait == Wait::No { libc::RWF_NOWAIT } else { 0 };

    // SAFETY: the descriptor is open, and the vector describes memory that `buffer` owns.
    let read = unsafe { libc::preadv2(file.as_raw_fd(), &vector, 1, bytes.start as libc::off_t, flags) };
    match usize::try_from(read) {
        Err(_) => Err(io::Error::last_os_error()),
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(read) => {
            // SAFETY: the kernel has initialized this many bytes of the spare capacity.
            unsafe { buffer.set_len(buffer.len() + read) };
            Ok(())
        }
    }
}
