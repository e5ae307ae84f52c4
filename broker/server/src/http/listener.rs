//! The way in to the pages. Strangers may reach this port: what they hold open must not take what clients of Kafka need.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, Join, ReadBuf, join};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

/// Connections at a time; others wait.
const ROOM: usize = 64;
/// And those from one address; more are closed. Health checks come from others than whoever holds these.
const FROM_ONE: usize = 16;
/// A connection on which nobody asks anything for so long is closed. A profile takes less.
const SILENCE: Duration = Duration::from_secs(300);
/// Pause after an attempt that failed, for want of file descriptors most likely.
const RETRY: Duration = Duration::from_millis(500);

/// Where somebody connects from.
#[derive(Debug, Clone, Copy)]
pub struct Caller(pub SocketAddr);

pub struct Door {
    listener: TcpListener,
    room: Arc<Semaphore>,
    callers: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// A connection's place.
struct Place {
    address: IpAddr,
    callers: Arc<Mutex<HashMap<IpAddr, usize>>>,
    _room: OwnedSemaphorePermit,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut callers = self.callers.lock();
        if let Some(count) = callers.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                callers.remove(&self.address);
            }
        }
    }
}

impl Door {
    /// Listens on `host:port`; without a host on all addresses of the machine.
    pub async fn open(address: &str) -> io::Result<Door> {
        let listener = match address.strip_prefix(':').and_then(|port| port.parse::<u16>().ok()) {
            // A machine may lack IPv6.
            Some(port) => match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
                Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                    TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await
                }
                bound => bound,
            },
            None => TcpListener::bind(address).await,
        };
        Ok(Door { listener: listener?, room: Arc::new(Semaphore::new(ROOM)), callers: Arc::default() })
    }

    /// None if the address has too many connections.
    fn place(&self, address: IpAddr, room: OwnedSemaphorePermit) -> Option<Place> {
        let mut callers = self.callers.lock();
        let count = callers.entry(address).or_default();
        if *count == FROM_ONE {
            return None;
        }
        *count += 1;
        drop(callers);
        Some(Place { address, callers: self.callers.clone(), _room: room })
    }
}

impl Listener for Door {
    type Io = Join<Listened, OwnedWriteHalf>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            // Never closed, so that this does not fail.
            let Ok(room) = self.room.clone().acquire_owned().await else { return std::future::pending().await };
            match self.listener.accept().await {
                Ok((stream, peer)) => {
                    if let Some(place) = self.place(peer.ip(), room) {
                        return (visit(stream, place), peer);
                    }
                }
                Err(_) => sleep(RETRY).await,
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Connected<IncomingStream<'_, Door>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Door>) -> Caller {
        Caller(*stream.remote_addr())
    }
}

fn visit(stream: TcpStream, place: Place) -> Join<Listened, OwnedWriteHalf> {
    // Of those who ask and do not read the answer the kernel takes care; where it does not, they keep their place.
    let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(SILENCE));
    let (stream, out) = stream.into_split();
    join(Listened { stream, silence: Box::pin(sleep(SILENCE)), _place: place }, out)
}

/// What a caller says, as long as it says anything.
pub struct Listened {
    stream: OwnedReadHalf,
    silence: Pin<Box<Sleep>>,
    _place: Place,
}

impl AsyncRead for Listened {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, out) {
            self.silence.as_mut().reset(Instant::now() + SILENCE);
            return Poll::Ready(read);
        }
        self.silence.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}
