//! Framing of the handshake on a TLS or SASL connection (`handshake.proto`). The connecting node declares its id once,
//! and the listener accepts or rejects it.

use std::io;

use millrace_rpc::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// A message holds at most an id, a host and a SASL token, or an error text.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A connection with or without TLS.
pub trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

pub async fn write_message<S: AsyncWrite + Unpin>(stream: &mut S, message: &impl Message) -> io::Result<()> {
    let body = message.encode_to_vec();
    let length = u16::try_from(body.len()).map_err(|_| io::Error::other("the handshake message is too long"))?;
    stream.write_all(&[&length.to_be_bytes()[..], &body].concat()).await?;
    stream.flush().await
}

/// Reads exactly one message; the bytes after it belong to HTTP/2.
pub async fn read_message<M: Message + Default>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<M> {
    let length = usize::from(stream.read_u16().await?);
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other("the peer did not send a valid node handshake"));
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    M::decode(&*body).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use millrace_rpc::pb;

    use super::*;

    #[tokio::test]
    async fn reads_no_bytes_beyond_the_message() {
        let (mut near, mut far) = tokio::io::duplex(4096);
        let request = pb::HandshakeRequest { node_id: 3, host: "node3".to_owned(), ..Default::default() };
        write_message(&mut near, &request).await.unwrap();
        near.write_all(b"PRI").await.unwrap();
        assert_eq!(read_message::<pb::HandshakeRequest>(&mut far).await.unwrap(), request);
        let mut rest = [0; 3];
        far.read_exact(&mut rest).await.unwrap();
        assert_eq!(&rest, b"PRI");
        // An oversized length is rejected before any allocation.
        near.write_all(&[0xff, 0xff]).await.unwrap();
        assert!(read_message::<pb::HandshakeRequest>(&mut far).await.is_err());
    }
}
