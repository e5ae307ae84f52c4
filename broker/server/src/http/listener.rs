//! The HTTP listener. Its clients are unauthenticated, so connections are limited to protect the resources of Kafka
//! clients.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use millrace_net::tls::ListenerTls;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, Join, ReadBuf, join};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

use super::tls::{MaybeTls, TlsMark};

/// Further connections wait in the backlog.
const MAX_CONNECTIONS: usize = 64;
/// Further connections from the address are closed, so that one client cannot lock out health checks.
const MAX_CONNECTIONS_PER_IP: usize = 16;
/// Longer than the longest CPU profile.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Backoff after a failed `accept`, most likely from a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(500);

#[derive(Debug, Clone)]
pub struct PeerAddr(pub SocketAddr, pub TlsMark);

pub struct LimitedListener {
    listener: TcpListener,
    tls: Option<Arc<ListenerTls>>,
    permits: Arc<Semaphore>,
    per_ip: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// Counts one connection against both limits until dropped.
struct Slot {
    address: IpAddr,
    per_ip: Arc<Mutex<HashMap<IpAddr, usize>>>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut per_ip = self.per_ip.lock();
        if let Some(count) = per_ip.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                per_ip.remove(&self.address);
            }
        }
    }
}

/// Binds `host:port`. An empty host means all interfaces.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    match address.strip_prefix(':').and_then(|port| port.parse::<u16>().ok()) {
        // A machine may lack IPv6.
        Some(port) => match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await
            }
            bound => bound,
        },
        None => TcpListener::bind(address).await,
    }
}

impl LimitedListener {
    pub async fn open(address: &str, tls: Option<Arc<ListenerTls>>) -> io::Result<LimitedListener> {
        Ok(LimitedListener {
            listener: bind(address).await?,
            tls,
            permits: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            per_ip: Arc::default(),
        })
    }

    /// `None` if the address has too many connections.
    fn slot(&self, address: IpAddr, permits: OwnedSemaphorePermit) -> Option<Slot> {
        let mut per_ip = self.per_ip.lock();
        let count = per_ip.entry(address).or_default();
        if *count == MAX_CONNECTIONS_PER_IP {
            return None;
        }
        *count += 1;
        drop(per_ip);
        Some(Slot { address, per_ip: self.per_ip.clone(), _permit: permits })
    }
}

impl Listener for LimitedListener {
    type Io = MaybeTls;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            // The semaphore is never closed.
            let Ok(permits) = self.permits.clone().acquire_owned().await else { return std::future::pending().await };
            match self.listener.accept().await {
                Ok((stream, peer)) => {
                    if let Some(slot) = self.slot(peer.ip(), permits) {
                        return (MaybeTls::new(with_idle_timeout(stream, slot), self.tls.clone()), peer);
                    }
                }
                Err(_) => sleep(ACCEPT_BACKOFF).await,
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Connected<IncomingStream<'_, LimitedListener>> for PeerAddr {
    fn connect_info(stream: IncomingStream<'_, LimitedListener>) -> PeerAddr {
        PeerAddr(*stream.remote_addr(), stream.io().mark.clone())
    }
}

fn with_idle_timeout(stream: TcpStream, slot: Slot) -> Join<IdleReader, OwnedWriteHalf> {
    // The kernel drops clients that stop reading responses. If this call fails, such clients keep their slot.
    let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(IDLE_TIMEOUT));
    let (stream, out) = stream.into_split();
    join(IdleReader { stream, idle: Box::pin(sleep(IDLE_TIMEOUT)), _slot: slot }, out)
}

/// A read half that fails after [`IDLE_TIMEOUT`] without data.
pub struct IdleReader {
    stream: OwnedReadHalf,
    idle: Pin<Box<Sleep>>,
    _slot: Slot,
}

impl AsyncRead for IdleReader {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, out) {
            self.idle.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
            return Poll::Ready(read);
        }
        self.idle.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}
