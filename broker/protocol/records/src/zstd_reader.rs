//! zstd as a stream. Each thread reuses one context, because creating it takes longer than decompressing a small batch.
//!
//! A context with a larger buffer would accept references beyond a frame's window, which consumers reject. It is therefore
//! reused only for a first frame that declares the same window as the last.

use std::cell::Cell;
use std::io;

use zstd::stream::raw::{InBuffer, Operation, OutBuffer, WriteBuf};
use zstd::stream::zio;
use zstd::zstd_safe::{DCtx, DParameter, ErrorCode, ResetDirective, get_error_name};

/// Largest back-reference window that a frame may declare, as a power of two (the library's own default).
const MAX_WINDOW_LOG: u32 = 27;
/// A context that has grown beyond this is freed. Frames of Kafka's default level need 2.5 MiB.
const MAX_SPARE_BYTES: usize = 3 << 20;
/// The flag of a frame whose window is its whole content.
const SINGLE_SEGMENT: u8 = 0x20;

thread_local! {
    static SPARE: Cell<Option<(Window, DCtx<'static>)>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Window {
    WholeContent,
    Descriptor(u8),
}

impl Window {
    fn of_first_frame(payload: &[u8]) -> Option<Window> {
        let [_, _, _, _, flags, descriptor, ..] = *payload else { return None };
        Some(if flags & SINGLE_SEGMENT == 0 { Window::Descriptor(descriptor) } else { Window::WholeContent })
    }
}

pub(crate) type Reader<'a> = zio::Reader<&'a [u8], Decoder>;

pub(crate) fn reader(payload: &[u8]) -> io::Result<Reader<'_>> {
    let window = Window::of_first_frame(payload);
    let mut context = SPARE.take().filter(|(last, _)| Some(*last) == window).map(|(_, context)| context);
    if let Some(context) = &mut context {
        context.reset(ResetDirective::SessionOnly).map_err(failed)?;
    }

    Ok(zio::Reader::new(payload, Decoder { context, window }))
}

fn failed(code: ErrorCode) -> io::Error {
    io::Error::other(get_error_name(code))
}

/// Leaves its context as the thread's spare.
pub(crate) struct Decoder {
    /// Created on first use.
    context: Option<DCtx<'static>>,
    /// `None` after the first frame.
    window: Option<Window>,
}

impl Decoder {
    fn context(&mut self) -> io::Result<&mut DCtx<'static>> {
        let context = self.context.take().map_or_else(new_context, Ok)?;
        Ok(self.context.insert(context))
    }
}

fn new_context() -> io::Result<DCtx<'static>> {
    let mut context = DCtx::try_create().ok_or(io::ErrorKind::OutOfMemory)?;
    context.set_parameter(DParameter::WindowLogMax(MAX_WINDOW_LOG)).map_err(failed)?;
    Ok(context)
}

impl Operation for Decoder {
    fn run<C: WriteBuf + ?Sized>(&mut self, input: &mut InBuffer<'_>, out: &mut OutBuffer<'_, C>) -> io::Result<usize> {
        self.context()?.decompress_stream(out, input).map_err(failed)
    }

    /// Called before each further frame.
    fn reinit(&mut self) -> io::Result<()> {
        if self.window.take().is_some() {
            self.context = None;
        }
        self.context()?.reset(ResetDirective::SessionOnly).map(drop).map_err(failed)
    }

    fn finish<C: WriteBuf + ?Sized>(&mut self, _: &mut OutBuffer<'_, C>, finished_frame: bool) -> io::Result<usize> {
        if finished_frame { Ok(0) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

impl Drop for Decoder {
    fn drop(&mut self) {
        let context = self.context.take().filter(|context| context.sizeof() <= MAX_SPARE_BYTES);
        // Fails only while the thread ends.
        let _ = SPARE.try_with(|spare| spare.set(self.window.zip(context)));
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
    use std::io::Write;

    use super::*;

    fn frame(data: &[u8], window_log: u32) -> Vec<u8> {
        let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
        encoder.window_log(window_log).unwrap();
        encoder.long_distance_matching(true).unwrap();
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }

    fn is_accepted(payload: &[u8]) -> bool {
        io::copy(&mut reader(payload).unwrap(), &mut io::sink()).is_ok()
    }

    #[test]
    fn a_large_window_is_not_kept() {
        for (window_log, is_kept) in [(21, true), (22, false)] {
            assert!(is_accepted(&frame(b"a stream of unknown size", window_log)));
            assert_eq!(SPARE.take().is_some(), is_kept);
        }
    }

    #[test]
    fn a_reference_beyond_the_window_is_rejected_whatever_came_before() {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let noise: Vec<u8> = (0..100_000).flat_map(|index: u32| hasher.hash_one(index).to_le_bytes()).collect();
        let wide = frame(&noise.repeat(2), 21);
        let narrow = frame(b"small", 17);

        let mut invalid = wide.clone();
        invalid[5] = narrow[5];
        let whole = zstd::bulk::compress(&noise.repeat(2), 3).unwrap();
        let short = zstd::bulk::compress(b"small", 3).unwrap();

        for before in [wide.clone(), [narrow, wide].concat(), whole] {
            for payload in [invalid.clone(), [&short[..], &invalid].concat()] {
                assert!(is_accepted(&before));
                assert!(!is_accepted(&payload));
            }
        }
    }
}
