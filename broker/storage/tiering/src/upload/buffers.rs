//! Reuses the memory of full blocks. The allocator returns the blocks of an object to the system at once, and every
//! page of the next object would fault again.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

type Unused = Arc<Mutex<Vec<Vec<u8>>>>;

/// It keeps no more buffers than were in use at one time.
#[derive(Default)]
pub struct Buffers(Unused);

struct Lent {
    buffer: Vec<u8>,
    unused: Unused,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.unused.lock().push(std::mem::take(&mut self.buffer));
    }
}

impl Buffers {
    /// Lets `write` fill an empty buffer of at least `capacity` bytes. It is reused once the result is dropped.
    pub fn fill(&self, capacity: usize, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        let mut buffer = self.0.lock().pop().unwrap_or_default();
        buffer.clear();
        buffer.reserve_exact(capacity);

        write(&mut buffer);
        Bytes::from_owner(Lent { buffer, unused: self.0.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_after_its_last_slice_is_dropped() {
        let buffers = Buffers::default();
        let first = buffers.fill(100, |out| out.extend(b"first")).slice(..3);
        let second = buffers.fill(100, |out| out.extend(b"second"));
        assert_eq!((&first[..], &second[..]), (&b"fir"[..], &b"second"[..]));

        let address = first.as_ptr();
        drop(first);
        let third = buffers.fill(100, |out| out.push(3));
        assert_eq!((third.as_ptr(), &third[..]), (address, &[3][..]));
    }
}
