//! A small blocking Kafka client that sends exactly the bytes that a test specifies. Hand-encoded requests use
//! non-flexible versions, which are simpler to write. Admin requests use the generated messages ([`Conn::request`]).

mod acls;
pub mod aws;
mod batch;
pub mod calls;
mod codec;
mod fetch_session;
mod groups;
pub mod kinesis;
mod records;
pub mod registry;
mod sasl;
mod transport;
mod typed;
pub mod video;

pub use acls::AclRule;
pub use batch::{Batch, Codec, fill, producer_fields, push_keyed_record, push_record, sample_batch};
pub use calls::{FetchPart, FetchResult, ProducePart, ProduceResult};
pub use codec::{Reader, Writer};
pub use fetch_session::FetchSession;
pub use records::{Record, records};

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use rustls::ClientConfig;
use socket2::{Domain, Socket, Type};
use transport::Transport;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum response size.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

pub mod key {
    pub const PRODUCE: i16 = 0;
    pub const FETCH: i16 = 1;
    pub const LIST_OFFSETS: i16 = 2;
    pub const METADATA: i16 = 3;
    pub const OFFSET_FETCH: i16 = 9;
    pub const FIND_COORDINATOR: i16 = 10;
    pub const SASL_HANDSHAKE: i16 = 17;
    pub const API_VERSIONS: i16 = 18;
    pub const CREATE_TOPICS: i16 = 19;
    pub const DELETE_TOPICS: i16 = 20;
    pub const INIT_PRODUCER_ID: i16 = 22;
    pub const DESCRIBE_LOG_DIRS: i16 = 35;
    pub const SASL_AUTHENTICATE: i16 = 36;
}

/// The default client id.
const CLIENT: &str = "millrace-tests";

/// One connection to a broker.
pub struct Conn {
    transport: Transport,
    next_id: i32,
    client: String,
}

impl Conn {
    pub fn open(port: u16) -> anyhow::Result<Conn> {
        Conn::connect(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    }

    pub fn connect(addr: SocketAddr) -> anyhow::Result<Conn> {
        Conn::connect_within(addr, CONNECT_TIMEOUT, RESPONSE_TIMEOUT)
    }

    /// Connects from the local address `source`.
    pub fn connect_from(source: IpAddr, addr: SocketAddr) -> anyhow::Result<Conn> {
        let socket = Socket::new(Domain::for_address(addr), Type::STREAM, None)?;
        socket.bind(&SocketAddr::from((source, 0)).into())?;
        socket.connect_timeout(&addr.into(), CONNECT_TIMEOUT)?;
        Conn::over(socket.into(), RESPONSE_TIMEOUT)
    }

    /// Uses `connect` as the connection timeout and `response` as the timeout of each response.
    pub fn connect_within(addr: SocketAddr, connect: Duration, response: Duration) -> anyhow::Result<Conn> {
        Conn::over(TcpStream::connect_timeout(&addr, connect)?, response)
    }

    fn over(stream: TcpStream, response: Duration) -> anyhow::Result<Conn> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(response))?;
        stream.set_write_timeout(Some(response))?;
        Ok(Conn { transport: Transport::Plain(stream), next_id: 1, client: CLIENT.to_owned() })
    }

    /// Switches to TLS and completes the handshake.
    pub fn secured(self, config: &Arc<ClientConfig>) -> anyhow::Result<Conn> {
        match self.transport {
            Transport::Plain(socket) => Ok(Conn { transport: Transport::secure(socket, config)?, ..self }),
            Transport::Tls(_) => anyhow::bail!("the connection already uses TLS"),
        }
    }

    /// Sets the client id.
    #[must_use]
    pub fn named(self, client: &str) -> Conn {
        Conn { client: client.to_owned(), ..self }
    }

    /// Whether the TLS session was resumed.
    pub fn is_resumed(&self) -> bool {
        self.transport.is_resumed()
    }

    /// The underlying socket. Writes to it bypass TLS.
    pub fn stream(&self) -> &TcpStream {
        self.transport.socket()
    }

    /// Sends bytes without framing.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.transport.write_all(bytes)?;
        Ok(())
    }

    /// Sends one request with a version 1 header; returns its correlation id.
    pub fn send(&mut self, api: i16, version: i16, body: &[u8]) -> anyhow::Result<i32> {
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        self.transport.write_all(&self.frame((api, version), id, body))?;
        Ok(id)
    }

    /// A whole request frame as this client would send it: length, header version 1, body.
    pub fn frame(&self, api_and_version: (i16, i16), correlation: i32, body: &[u8]) -> Vec<u8> {
        frame_of(&self.client, api_and_version, correlation, body)
    }

    /// Reads one response and returns its correlation id and body.
    pub fn receive(&mut self) -> anyhow::Result<(i32, Vec<u8>)> {
        let mut body = Vec::new();
        let id = self.receive_into(&mut body)?;
        Ok((id, body))
    }

    /// Like [`Conn::receive`], into a reusable buffer.
    pub fn receive_into(&mut self, body: &mut Vec<u8>) -> anyhow::Result<i32> {
        let mut head = [0u8; 8];
        self.transport.read_exact(&mut head).context("read a response header")?;
        let size = i32::from_be_bytes([head[0], head[1], head[2], head[3]]);
        let size = usize::try_from(size)
            .ok()
            .filter(|n| (4..=MAX_RESPONSE_BYTES).contains(n))
            .context("invalid response size")?;
        body.resize(size - 4, 0);
        self.transport.read_exact(body).context("read a response body")?;
        Ok(i32::from_be_bytes([head[4], head[5], head[6], head[7]]))
    }

    /// Sends a request and reads its response.
    pub fn call(&mut self, api: i16, version: i16, body: &[u8]) -> anyhow::Result<Vec<u8>> {
        let id = self.send(api, version, body)?;
        let (got, response) = self.receive()?;
        anyhow::ensure!(got == id, "expected correlation id {id}, got {got}");
        Ok(response)
    }
}

/// A whole request frame: length, header version 1, body.
pub fn frame(api: i16, version: i16, correlation: i32, body: &[u8]) -> Vec<u8> {
    frame_of(CLIENT, (api, version), correlation, body)
}

fn frame_of(client: &str, (api, version): (i16, i16), correlation: i32, body: &[u8]) -> Vec<u8> {
    let mut w = Writer::with_capacity(body.len() + client.len() + 32);
    w.i32((10 + client.len() + body.len()) as i32);
    w.i16(api);
    w.i16(version);
    w.i32(correlation);
    w.string(client);
    w.bytes_raw(body);
    w.into_vec()
}
