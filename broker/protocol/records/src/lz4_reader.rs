//! One lz4 frame as a stream. Each thread reuses one context.
//!
//! `lz4::Decoder` zeroes 32 KiB and copies its input there, which takes longer than decompressing a small batch.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::io::{self, Read};
use std::ptr;

use lz4::liblz4::{
    LZ4F_VERSION, LZ4F_createDecompressionContext, LZ4F_decompress, LZ4F_freeDecompressionContext,
    LZ4F_resetDecompressionContext, LZ4FDecompressionContext, check_error,
};

/// The position of a frame's block size, and its value for the 64 KiB that Kafka's clients use.
const BLOCK_SIZE_AT: usize = 5;
const SMALL_BLOCKS: u8 = 0x40;

thread_local! {
    static SPARE: Cell<Option<Context>> = const { Cell::new(None) };
}

struct Context(LZ4FDecompressionContext);

// SAFETY: a shared reference gives no access to the context.
unsafe impl Sync for Context {}

impl Context {
    fn new() -> io::Result<Context> {
        let mut context = LZ4FDecompressionContext(ptr::null_mut());
        // SAFETY: the library writes only the pointer.
        check_error(unsafe { LZ4F_createDecompressionContext(&mut context, LZ4F_VERSION) })?;
        Ok(Context(context))
    }

    fn reset(self) -> Context {
        // SAFETY: the context is allocated. A reset is valid in any state, also after an error.
        unsafe { LZ4F_resetDecompressionContext(self.0) };
        self
    }

    /// Advances `input`. Returns the bytes written, and whether the frame has ended.
    fn decompress(&mut self, input: &mut &[u8], out: &mut [u8]) -> io::Result<(usize, bool)> {
        let mut consumed = input.len();
        let mut written = out.len();
        // SAFETY: the lengths are those of the slices. Without options, the library copies what it needs of them later.
        let hint = check_error(unsafe {
            LZ4F_decompress(self.0, out.as_mut_ptr(), &mut written, input.as_ptr(), &mut consumed, ptr::null())
        })?;

        *input = &input[consumed..];
        Ok((written, hint == 0))
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: the context is allocated, and has no other owner.
        unsafe { LZ4F_freeDecompressionContext(self.0) };
    }
}

/// Ignores the bytes after the frame, and ends without an error if the frame is truncated.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// `None` after the frame's end or an error.
    context: Option<Context>,
    /// Large blocks would leave up to 8 MiB in the context.
    is_reusable: bool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(payload: &'a [u8]) -> io::Result<Reader<'a>> {
        let context = SPARE.take().map_or_else(Context::new, |spare| Ok(spare.reset()))?;
        let is_reusable = payload.get(BLOCK_SIZE_AT) == Some(&SMALL_BLOCKS);
        Ok(Reader { rest: payload, context: Some(context), is_reusable })
    }

    /// At the end of the stream: whether the frame lacks its end mark or checksum.
    pub(crate) fn is_truncated(&self) -> bool {
        self.context.is_some()
    }

    fn release(&mut self) {
        if let Some(context) = self.context.take().filter(|_| self.is_reusable) {
            // Fails only while the thread ends.
            let _ = SPARE.try_with(|spare| spare.set(Some(context)));
        }
    }
}

impl Read for Reader<'_> {
    /// The library returns only when `out` is full, the input is used up, or the frame has ended.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(context) = &mut self.context else { return Ok(0) };

        let step = context.decompress(&mut self.rest, out);
        if !matches!(step, Ok((_, false))) {
            self.release();
        }
        Ok(step?.0)
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.release();
    }
}
