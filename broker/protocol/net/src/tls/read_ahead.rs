//! Buffers socket reads. `rustls` reads 4 KiB at a time, and one system call per read would cost as much as the
//! cryptography.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// Size of one read: two full TLS records, and small enough for the allocator's lock-free path.
const READ_BYTES: usize = 32 * 1024;

/// A socket with a read buffer, which is freed whenever it is empty.
#[derive(Debug)]
pub struct ReadAhead<IO> {
    io: IO,
    buffer: BytesMut,
}

impl<IO> ReadAhead<IO> {
    pub fn new(io: IO) -> Self {
        Self { io, buffer: BytesMut::new() }
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for ReadAhead<IO> {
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

impl<IO: AsyncWrite + Unpin> AsyncWrite for ReadAhead<IO> {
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
    async fn bytes_arrive_in_order_and_the_buffer_is_freed() {
        let (server, mut client) = tokio::io::duplex(100_000);
        let sent: Vec<u8> = (0..70_000u32).map(|n| n as u8).collect();
        client.write_all(&sent).await.unwrap();
        let mut ahead = ReadAhead::new(server);
        let mut got = vec![0; 5];
        ahead.read_exact(&mut got).await.unwrap();
        assert_eq!(ahead.buffer.len(), READ_BYTES - 5);
        drop(client);
        ahead.read_to_end(&mut got).await.unwrap();
        assert!(got == sent);
        assert_eq!(ahead.buffer.capacity(), 0);
    }
}
