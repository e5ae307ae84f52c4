//! Opens byte streams to brokers. TLS and SASL are layered on top, as [`crate::Security`] says.

use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
pub use millrace_wire::client::Transport as Stream;
use tokio::net::{TcpStream, lookup_host};

/// A source of streams.
pub trait Connector: Send + Sync {
    /// Connects to `host:port`. The caller applies the timeout.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>>;
}

/// Connects over TCP, with Nagle's algorithm off. A host name that does not resolve is [`io::ErrorKind::NotFound`].
pub struct TcpConnector;

impl Connector for TcpConnector {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let stream = TcpStream::connect(resolve(address).await?.as_slice()).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }
}

async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    match lookup_host(address).await {
        Ok(addresses) => Ok(addresses.collect()),
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(error),
        Err(error) => Err(io::Error::new(io::ErrorKind::NotFound, error)),
    }
}
