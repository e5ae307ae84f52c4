//! A connection's transport: TCP, optionally with TLS.

use std::io::{self, BufReader, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, StreamOwned};

/// The read buffer's size. `rustls` itself reads only 4 KiB at a time.
const READ_BYTES: usize = 64 << 10;

pub enum Transport {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, BufferedSocket>>),
}

/// A socket with buffered reads and unbuffered writes.
pub struct BufferedSocket(BufReader<TcpStream>);

impl Transport {
    /// Completes a TLS handshake with a server whose certificate is for `localhost`.
    pub fn secure(mut socket: TcpStream, config: &Arc<ClientConfig>) -> anyhow::Result<Transport> {
        let mut session = ClientConnection::new(config.clone(), ServerName::try_from("localhost")?)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        let buffered = BufferedSocket(BufReader::with_capacity(READ_BYTES, socket));
        Ok(Transport::Tls(Box::new(StreamOwned::new(session, buffered))))
    }

    pub fn is_resumed(&self) -> bool {
        matches!(self, Transport::Tls(tls) if tls.conn.handshake_kind() == Some(HandshakeKind::Resumed))
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            Transport::Plain(socket) => socket,
            Transport::Tls(tls) => tls.sock.0.get_ref(),
        }
    }
}

impl Read for Transport {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Transport::Plain(socket) => socket.read(into),
            Transport::Tls(tls) => tls.read(into),
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Transport::Plain(socket) => socket.write(bytes),
            Transport::Tls(tls) => tls.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Transport::Plain(socket) => socket.flush(),
            Transport::Tls(tls) => tls.flush(),
        }
    }
}

impl Read for BufferedSocket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into)
    }
}

impl Write for BufferedSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.get_mut().flush()
    }
}
