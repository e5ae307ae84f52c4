//! Reads more from a socket than is asked for. `rustls` asks for 4 KiB at a time, and a system call for each would cost
//! as much as the cryptography.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// Bytes that one read takes: two full TLS records, and what the allocator hands out without a lock.
const READ_BYTES: usize = 32 * 1024;

/// A socket, and what was read of it beyond what was asked for. One that is idle owns no buffer.
#[derive(Debug)]
pub struct Ahead<IO> {
    io: IO,
    buffer: BytesMut,
}

impl<IO> Ahead<IO> {
    /// Nothing is read yet.
    pub fn new(io: IO) -> Self {
        Self { io, buffer: BytesMut::new() }
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for Ahead<IO> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { io, buffer } = self.get_mut();
        if buffer.is_empty() {
            let mut fresh = BytesMut::with_capacity(READ_BYTES);
            ready!(poll_read_buf(Pin::new(io), cx, &mut fresh))?;
            *buffer = fresh;
        }
        let taken = buffer.len().min(out.remaining());
        out.put_slice(&buffer[..taken]);
        buffer.advance(taken);
        if buffer.is_empty() {
            *buffer = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Ahead<IO> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn everything_arrives_in_order_and_the_buffer_goes() {
        let (near, mut far) = tokio::io::duplex(100_000);
        let sent: Vec<u8> = (0..70_000u32).map(|n| n as u8).collect();
        far.write_all(&sent).await.unwrap();
        let mut ahead = Ahead::new(near);
        let mut got = vec![0; 5];
        ahead.read_exact(&mut got).await.unwrap();
        assert_eq!(ahead.buffer.len(), READ_BYTES - 5);
        drop(far);
        ahead.read_to_end(&mut got).await.unwrap();
        assert!(got == sent);
        assert_eq!(ahead.buffer.capacity(), 0);
    }
}
