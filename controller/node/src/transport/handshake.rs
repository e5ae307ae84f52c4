//! The first words on a connection with TLS or SASL (`greeting.proto`): the node that connects says who it is, once, and hears
//! whether it may come in.

use std::io;

use millrace_rpc::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Longest message in bytes: an id, a host and a SASL token, or a sentence.
const LONGEST: usize = 4096;

/// A connection with or without TLS.
pub trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// Sends one message.
pub async fn say<S: AsyncWrite + Unpin>(stream: &mut S, message: &impl Message) -> io::Result<()> {
    let body = message.encode_to_vec();
    let length = u16::try_from(body.len()).map_err(|_| io::Error::other("the greeting is too long"))?;
    stream.write_all(&[&length.to_be_bytes()[..], &body].concat()).await?;
    stream.flush().await
}

/// Reads one message, and not a byte more.
pub async fn hear<M: Message + Default>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<M> {
    let length = usize::from(stream.read_u16().await?);
    if length > LONGEST {
        return Err(io::Error::other("the other side does not greet as nodes do"));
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
    async fn what_follows_a_greeting_is_left_alone() {
        let (mut near, mut far) = tokio::io::duplex(4096);
        let hello = pb::Hello { node_id: 3, host: "node3".to_owned(), ..Default::default() };
        say(&mut near, &hello).await.unwrap();
        near.write_all(b"PRI").await.unwrap();
        assert_eq!(hear::<pb::Hello>(&mut far).await.unwrap(), hello);
        let mut rest = [0; 3];
        far.read_exact(&mut rest).await.unwrap();
        assert_eq!(&rest, b"PRI");
        // Longer than any greeting: nothing is reserved for it.
        near.write_all(&[0xff, 0xff]).await.unwrap();
        assert!(hear::<pb::Hello>(&mut far).await.is_err());
    }
}
