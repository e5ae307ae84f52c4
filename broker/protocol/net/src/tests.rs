//! Tests connections over in-memory pipes and real sockets against an echo service. Tests of timeouts use a simulated
//! clock that advances only when all tasks are idle, so a stalled machine cannot affect them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use millrace_wire::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::close_reason::CloseReason;
use crate::connection::Connection;
use crate::options::KIB;
use crate::request_memory::RequestMemory;
use crate::shared::Shared;

/// Requests of this service start with a 16-bit key.
mod key {
    pub const ECHO: i16 = 0;
    pub const SLOW: i16 = 1;
    pub const CLOSE: i16 = 2;
    pub const SILENT: i16 = 3;
    pub const PANIC_AT_ONCE: i16 = 4;
    pub const PANIC_LATER: i16 = 5;
    pub const SERIAL: i16 = 6;
    pub const NEVER: i16 = 7;
    pub const LAST: i16 = 8;
    /// The payload is the throttle time in ms.
    pub const MUTE: i16 = 9;
    pub const REDIRECT: i16 = 10;
    /// Holds the connection for 10 ms.
    pub const HOLD: i16 = 11;
}

struct Echo {
    responses: ResponseMemory,
    slow: AtomicUsize,
    slow_during_serial: AtomicUsize,
}

impl Default for Echo {
    fn default() -> Self {
        Self {
            responses: ResponseMemory::new(64 * KIB * KIB),
            slow: AtomicUsize::new(0),
            slow_during_serial: AtomicUsize::new(0),
        }
    }
}

fn respond(frame: BytesMut) -> Outcome {
    let mut out = BytesMut::with_capacity(frame.len() + 4);
    out.put_i32(frame.len() as i32);
    out.put_slice(&frame);
    Outcome::Send(Frame::single(out.freeze()))
}

impl Service for Echo {
    fn answer_memory(&self) -> &ResponseMemory {
        &self.responses
    }

    fn frame_rule(&self, api_key: i16) -> FrameRule {
        FrameRule { max_frame: 64 * KIB * KIB, overlaps: api_key != key::SERIAL }
    }

    fn dispatch(self: &Arc<Self>, conn: &Arc<Conn>, frame: BytesMut) -> Dispatched {
        let api = i16::from_be_bytes([frame[0], frame[1]]);
        match api {
            key::SLOW => {
                let echo = self.clone();
                echo.slow.fetch_add(1, Ordering::SeqCst);
                Dispatched::Running(Box::pin(async move {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    echo.slow.fetch_sub(1, Ordering::SeqCst);
                    respond(frame)
                }))
            }
            key::SERIAL => {
                let concurrent = self.slow.load(Ordering::SeqCst);
                self.slow_during_serial.fetch_add(concurrent, Ordering::SeqCst);
                Dispatched::Running(Box::pin(async move {
                    tokio::task::yield_now().await;
                    respond(frame)
                }))
            }
            key::MUTE => {
                conn.mute.hold(frame[2].into());
                Dispatched::Done(respond(frame))
            }
            key::REDIRECT => {
                conn.redirect();
                Dispatched::Done(respond(frame))
            }
            key::CLOSE => Dispatched::Done(Outcome::Close("asked to".into())),
            key::SILENT => Dispatched::Done(Outcome::Silent),
            key::PANIC_AT_ONCE => panic!("a panic that the test asked for"),
            key::PANIC_LATER => Dispatched::Running(Box::pin(async {
                tokio::task::yield_now().await;
                panic!("a panic that the test asked for")
            })),
            key::LAST => match respond(frame) {
                Outcome::Send(frame) => Dispatched::Done(Outcome::Last(frame, "done".into())),
                other => Dispatched::Done(other),
            },
            key::HOLD => {
                let hold = conn.hold();
                Dispatched::Running(Box::pin(async move {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    drop(hold);
                    respond(frame)
                }))
            }
            key::NEVER => Dispatched::Running(Box::pin(std::future::pending())),
            _ => Dispatched::Done(respond(frame)),
        }
    }
}

struct TestConnection {
    peer: DuplexStream,
    conn: Arc<Conn>,
    end: JoinHandle<CloseReason>,
    shared: Arc<Shared<Echo>>,
}

fn connect(pipe: usize) -> TestConnection {
    connect_with(pipe, Timeouts::default())
}

fn connect_with(pipe: usize, times: Timeouts) -> TestConnection {
    let addr = ([127, 0, 0, 1], 9092).into();
    connect_as(Conn::plaintext(1, "TEST".into(), addr, addr), pipe, times)
}

fn connect_as(conn: Conn, pipe: usize, times: Timeouts) -> TestConnection {
    let shared = Arc::new(Shared {
        service: Arc::new(Echo::default()),
        memory: RequestMemory::new(8 * KIB * KIB, 64 * KIB * KIB),
        max_request_bytes: 32 * KIB * KIB,
        max_login_bytes: 8 * KIB,
        stats: Arc::default(),
        times,
        stopping: AtomicBool::new(false),
        shutdown: CancellationToken::new(),
    });
    let (peer, io) = duplex(pipe);
    let conn = Arc::new(conn);
    let end = tokio::spawn(Connection::new(io, conn.clone(), shared.clone()));
    TestConnection { peer, conn, end, shared }
}

fn request(api: i16, payload: &[u8]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i32(payload.len() as i32 + 2);
    out.put_i16(api);
    out.put_slice(payload);
    out.freeze()
}

async fn read_response<R: tokio::io::AsyncRead + Unpin>(peer: &mut R) -> Vec<u8> {
    let len = peer.read_i32().await.unwrap();
    let mut body = vec![0; len as usize];
    peer.read_exact(&mut body).await.unwrap();
    body
}

#[tokio::test(start_paused = true)]
async fn responses_keep_request_order() {
    let mut client = connect(64 * KIB);
    let burst = [
        request(key::SLOW, b"first"),
        request(key::ECHO, b"second"),
        request(key::SILENT, b""),
        request(key::ECHO, b"third"),
    ]
    .concat();
    client.peer.write_all(&burst).await.unwrap();
    for expected in [&b"first"[..], b"second", b"third"] {
        assert_eq!(&read_response(&mut client.peer).await[2..], expected);
    }
    drop(client.peer);
    assert!(matches!(client.end.await.unwrap(), CloseReason::Eof));
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_holds_the_connection_does_not_wait_for_earlier_responses() {
    let mut client = connect(64 * KIB);
    let burst = [request(key::NEVER, b""), request(key::HOLD, b""), request(key::SLOW, b"")].concat();
    client.peer.write_all(&burst).await.unwrap();

    for (ms, started) in [(9, 0), (2, 1)] {
        tokio::time::sleep(Duration::from_millis(ms)).await;
        assert_eq!(client.shared.service.slow.load(Ordering::SeqCst), started);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_holds_the_connection_finishes_although_the_client_does_not_read() {
    let mut client = connect(4 * KIB * KIB);
    let large = request(key::SLOW, &vec![0; 8 * KIB * KIB]);
    client.peer.write_all(&[large, request(key::HOLD, b"")].concat()).await.unwrap();

    tokio::time::sleep(Duration::from_millis(20)).await;
    assert!(!client.conn.is_held());
}

/// Unsent response bytes for a client that keeps sending and never reads.
async fn unsent_bytes(new: fn(u64, Arc<str>, SocketAddr, SocketAddr) -> Conn) -> usize {
    let addr = ([127, 0, 0, 1], 9092).into();
    let mut client = connect_as(new(1, "TEST".into(), addr, addr), KIB, Timeouts::default());
    let flood = request(key::ECHO, &[7; 1000]).repeat(3000);
    let sent = tokio::time::timeout(Duration::from_secs(1), client.peer.write_all(&flood)).await;
    assert!(sent.is_err(), "the broker read every request");
    client.shared.service.responses.waiting()
}

#[tokio::test(start_paused = true)]
async fn unauthenticated_connections_have_a_small_send_queue() {
    assert!((500 * KIB..1100 * KIB).contains(&unsent_bytes(Conn::plaintext).await));
    assert!(unsent_bytes(Conn::unauthenticated).await < 8 * KIB);
}

/// Response times of a request that mutes the connection, and of the next request.
async fn muted(client: &mut TestConnection, ms: u8) -> [Duration; 2] {
    let begun = tokio::time::Instant::now();
    client.peer.write_all(&[request(key::MUTE, &[ms]), request(key::ECHO, b"next")].concat()).await.unwrap();
    read_response(&mut client.peer).await;
    let first = begun.elapsed();
    read_response(&mut client.peer).await;
    [first, begun.elapsed()]
}

#[tokio::test(start_paused = true)]
async fn muted_connection_responds_at_once_and_delays_reads() {
    let [first, next] = muted(&mut connect(64 * KIB), 200).await;
    assert_eq!(first, Duration::ZERO);
    assert!((200..210).contains(&next.as_millis()), "{next:?}");
}

/// Uses the real clock, so that a short throttle time can expire at any point of a poll.
#[tokio::test]
async fn a_muted_connection_is_always_read_again() {
    let mut client = connect(64 * KIB);
    for _ in 0..300 {
        muted(&mut client, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn every_pipelined_request_gets_a_response() {
    let client = connect(16 * KIB);
    let (mut read, mut write) = tokio::io::split(client.peer);
    let writer = tokio::spawn(async move {
        for i in 0..5_000u32 {
            let api = if i % 7 == 0 { key::SLOW } else { key::ECHO };
            write.write_all(&request(api, &i.to_be_bytes())).await.unwrap();
        }
        write
    });
    for i in 0..5_000u32 {
        assert_eq!(read_response(&mut read).await[2..], i.to_be_bytes());
    }
    drop((writer.await.unwrap(), read));
    assert!(matches!(client.end.await.unwrap(), CloseReason::Eof));
}

#[tokio::test(start_paused = true)]
async fn large_frames_release_their_memory() {
    let client = connect(64 * KIB);
    let (mut read, mut write) = tokio::io::split(client.peer);
    let sizes = [17 * KIB, 300 * KIB, 1, 5 * KIB * KIB, 20 * KIB * KIB, 100];
    let writer = tokio::spawn(async move {
        for (i, size) in sizes.into_iter().enumerate() {
            let payload = vec![i as u8; size];
            write.write_all(&request(key::ECHO, &payload)).await.unwrap();
        }
        write
    });
    for (i, size) in sizes.into_iter().enumerate() {
        let body = read_response(&mut read).await;
        assert_eq!(body.len(), size + 2);
        assert!(body[2..].iter().all(|&b| b == i as u8));
    }
    assert_eq!(client.shared.memory.used(), 0);
    drop((writer.await.unwrap(), read));
    assert!(matches!(client.end.await.unwrap(), CloseReason::Eof));
    assert_eq!(client.shared.service.responses.waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn stalled_reader_gets_backpressure_and_releases_memory_on_close() {
    let mut client = connect(64 * KIB);
    let frame = request(key::ECHO, &vec![0; 900 * KIB]);
    let mut sent = 0;
    let brief = Duration::from_millis(200);
    while tokio::time::timeout(brief, client.peer.write_all(&frame)).await.is_ok() {
        sent += 1;
        assert!(sent < 10, "no backpressure");
    }
    assert!(client.shared.service.responses.waiting() > 0);
    drop(client.peer);
    assert!(matches!(client.end.await.unwrap(), CloseReason::Io(_) | CloseReason::Eof));
    assert_eq!(client.shared.service.responses.waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_serial_request_waits_for_those_before_it() {
    let mut client = connect(64 * KIB);
    let burst =
        [request(key::SLOW, b""), request(key::SLOW, b""), request(key::SERIAL, b""), request(key::SLOW, b"")].concat();
    client.peer.write_all(&burst).await.unwrap();
    for expected in [key::SLOW, key::SLOW, key::SERIAL, key::SLOW] {
        assert_eq!(read_response(&mut client.peer).await, expected.to_be_bytes());
    }
    let concurrent = &client.shared.service.slow_during_serial;
    assert_eq!(concurrent.load(Ordering::SeqCst), 0);
}

#[tokio::test(start_paused = true)]
async fn close_follows_earlier_responses() {
    let mut client = connect(64 * KIB);
    let burst = [request(key::SLOW, b"kept"), request(key::CLOSE, b""), request(key::ECHO, b"lost")].concat();
    client.peer.write_all(&burst).await.unwrap();
    assert_eq!(&read_response(&mut client.peer).await[2..], b"kept");
    assert_eq!(client.peer.read(&mut [0; 8]).await.unwrap(), 0);
    assert!(matches!(client.end.await.unwrap(), CloseReason::Refused(_)));
}

#[tokio::test(start_paused = true)]
async fn handler_panic_closes_only_its_connection() {
    for api in [key::PANIC_AT_ONCE, key::PANIC_LATER] {
        let mut client = connect(64 * KIB);
        let burst = [request(key::ECHO, b"kept"), request(api, b"")].concat();
        client.peer.write_all(&burst).await.unwrap();
        assert_eq!(&read_response(&mut client.peer).await[2..], b"kept");
        assert!(matches!(client.end.await.unwrap(), CloseReason::Panic(_)));
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_sizes_close_the_connection() {
    for size in [-1i32, 0, i32::MIN, i32::MAX, 33 * 1024 * 1024] {
        let mut client = connect(64 * KIB);
        client.peer.write_i32(size).await.unwrap();
        assert!(matches!(client.end.await.unwrap(), CloseReason::Refused(_)), "{size}");
    }
}

fn short_timeouts() -> Timeouts {
    Timeouts {
        idle: Duration::from_millis(60),
        frame: MinRate { grace: Duration::from_millis(60), ..Timeouts::default().frame },
        drain: Duration::from_millis(60),
        tick: Duration::from_millis(10),
        ..Timeouts::default()
    }
}

#[tokio::test(start_paused = true)]
async fn frame_below_the_minimum_rate_closes_the_connection() {
    let times = Timeouts { idle: Duration::from_secs(600), ..short_timeouts() };
    let mut client = connect_with(64 * KIB, times);
    let frame = request(key::ECHO, &[0; 1000]);
    for byte in frame.iter() {
        tokio::time::sleep(Duration::from_millis(1)).await;
        if client.peer.write_all(&[*byte]).await.is_err() {
            break;
        }
    }
    let CloseReason::Refused(reason) = client.end.await.unwrap() else { panic!("expected a timeout") };
    assert!(reason.contains("in time"), "{reason}");
}

/// Once a frame holds memory, reserves most of the pool and returns how long that took.
async fn wait_for_memory(shared: Arc<Shared<Echo>>) -> Duration {
    while shared.memory.used() == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let mut reserving = shared.memory.reserve(60 * KIB * KIB, true);
    let asked = tokio::time::Instant::now();
    drop(std::future::poll_fn(|cx| reserving.poll(cx)).await);
    asked.elapsed()
}

#[tokio::test(start_paused = true)]
async fn large_frame_survives_a_slow_link_under_contention() {
    let mut client = connect(64 * KIB);
    let others = tokio::spawn(wait_for_memory(client.shared.clone()));
    let frame = request(key::ECHO, &vec![7; 10 * KIB * KIB]);
    for chunk in frame.chunks(96 * KIB) {
        tokio::time::sleep(Duration::from_secs(1)).await;
        client.peer.write_all(chunk).await.unwrap();
    }
    assert!(read_response(&mut client.peer).await == frame[4..]);
    assert!(others.await.unwrap() > Duration::from_secs(100));
}

#[tokio::test(start_paused = true)]
async fn stalled_frame_releases_contended_memory() {
    let mut client = connect(64 * KIB);
    let frame = request(key::ECHO, &vec![7; 10 * KIB * KIB]);
    client.peer.write_all(&frame[..9 * KIB]).await.unwrap();
    assert!(wait_for_memory(client.shared.clone()).await < Duration::from_secs(6));
    assert!(matches!(client.end.await.unwrap(), CloseReason::Refused(_)));
}

#[tokio::test(start_paused = true)]
async fn partial_large_frame_times_out_and_releases_its_memory() {
    let times = Timeouts { idle: Duration::from_secs(600), ..short_timeouts() };
    let mut client = connect_with(64 * KIB, times);
    let frame = request(key::ECHO, &[0; 1_000_000]);
    client.peer.write_all(&frame[..5_000]).await.unwrap();
    assert!(matches!(client.end.await.unwrap(), CloseReason::Refused(_)));
    assert_eq!(client.shared.memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn idle_timeout_spares_requests_in_flight() {
    let mut waiting = connect_with(64 * KIB, short_timeouts());
    waiting.peer.write_all(&request(key::NEVER, b"")).await.unwrap();
    let mut idle = connect_with(64 * KIB, short_timeouts());
    assert!(matches!((&mut idle.end).await.unwrap(), CloseReason::Idle));
    let long = Duration::from_millis(100);
    assert!(tokio::time::timeout(long, &mut waiting.end).await.is_err());
}

/// Sends one request, waits until its handler runs, and stops the service.
async fn stop_during(api: i16) -> TestConnection {
    let mut client = connect_with(64 * KIB, short_timeouts());
    let burst = [request(key::ECHO, b""), request(api, b"kept")].concat();
    client.peer.write_all(&burst).await.unwrap();
    read_response(&mut client.peer).await;
    while api == key::SLOW && client.shared.service.slow.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }
    client.shared.stopping.store(true, Ordering::Release);
    client.shared.shutdown.cancel();
    client
}

#[tokio::test(start_paused = true)]
async fn shutdown_finishes_requests_in_flight() {
    let mut client = stop_during(key::SLOW).await;
    assert_eq!(&read_response(&mut client.peer).await[2..], b"kept");
    assert!(matches!(client.end.await.unwrap(), CloseReason::Shutdown));
}

#[tokio::test(start_paused = true)]
async fn shutdown_abandons_stuck_handlers() {
    let client = stop_during(key::NEVER).await;
    assert!(matches!(client.end.await.unwrap(), CloseReason::Shutdown));
}

#[tokio::test]
async fn connections_are_limited_per_address() {
    let spec = ListenerSpec { name: "TEST".into(), host: "127.0.0.1".into(), port: 0 };
    let options = NetOptions { limits: super::ConnLimits { per_ip: 2, ..Default::default() }, ..NetOptions::default() };
    let bound = BoundListener::bind(&spec, &options).await.unwrap();
    let addr = bound.local_addrs()[0];
    let busy = BoundListener::bind(&ListenerSpec { port: addr.port(), ..spec }, &options).await;
    assert!(matches!(busy, Err(BindError::InUse { .. })));
    let server = Server::start(vec![bound], options, Arc::new(Echo::default()));
    let mut open = Vec::new();
    for _ in 0..2 {
        let mut stream = TcpStream::connect(addr).await.unwrap();
        stream.write_all(&request(key::ECHO, b"hi")).await.unwrap();
        assert_eq!(&read_response(&mut stream).await[2..], b"hi");
        open.push(stream);
    }
    let mut third = TcpStream::connect(addr).await.unwrap();
    assert_eq!(third.read(&mut [0; 1]).await.unwrap_or(0), 0);
    assert_eq!(server.connections(), 2);
    server.shutdown().await;
    assert_eq!(open[0].read(&mut [0; 1]).await.unwrap_or(0), 0);
    assert!(TcpStream::connect(addr).await.is_err());
}

/// Starts a server with listeners A and B and returns their addresses.
async fn serve_two(options: NetOptions) -> (Server<Echo>, [std::net::SocketAddr; 2]) {
    let spec = |name: &str| ListenerSpec { name: name.into(), host: "127.0.0.1".into(), port: 0 };
    let a = BoundListener::bind(&spec("A"), &options).await.unwrap();
    let b = BoundListener::bind(&spec("B"), &options).await.unwrap();
    let addrs = [&a, &b].map(|listener| listener.local_addrs()[0]);
    (Server::start(vec![a, b], options, Arc::new(Echo::default())), addrs)
}

async fn send_echo(addr: std::net::SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream.write_all(&request(key::ECHO, b"hi")).await.unwrap();
    stream
}

#[tokio::test]
async fn unused_listener_holds_no_slot() {
    let limits = ConnLimits { total: 1, ..ConnLimits::default() };
    let (_server, addrs) = serve_two(NetOptions { limits, ..NetOptions::default() }).await;
    for addr in addrs {
        assert_eq!(&read_response(&mut send_echo(addr).await).await[2..], b"hi");
    }
}

#[tokio::test]
async fn per_listener_limits_apply() {
    let one = ConnLimits { total: 1, ..ConnLimits::default() };
    let listener_limits = std::collections::BTreeMap::from([("A".to_owned(), one)]);
    let (_server, [a, b]) = serve_two(NetOptions { listener_limits, ..NetOptions::default() }).await;
    let mut first = send_echo(a).await;
    read_response(&mut first).await;
    let mut second = send_echo(a).await;
    read_response(&mut send_echo(b).await).await;
    let brief = Duration::from_millis(100);
    assert!(tokio::time::timeout(brief, second.read_u8()).await.is_err(), "A has two connections");
    drop(first);
    read_response(&mut second).await;
}

#[tokio::test(start_paused = true)]
async fn last_response_is_sent_before_the_close() {
    let mut client = connect(64 * KIB);
    let burst = [request(key::SLOW, b"first"), request(key::LAST, b"second"), request(key::ECHO, b"third")].concat();
    client.peer.write_all(&burst).await.unwrap();
    for expected in [&b"first"[..], b"second"] {
        assert_eq!(&read_response(&mut client.peer).await[2..], expected);
    }
    assert!(client.peer.read_i32().await.is_err());
    assert!(matches!(client.end.await.unwrap(), CloseReason::Refused(why) if why == "done"));
}

#[tokio::test(start_paused = true)]
async fn unauthenticated_connections_have_time_and_size_limits() {
    let addr = ([127, 0, 0, 1], 9092).into();
    let times = Timeouts { auth: Duration::from_secs(5), ..Timeouts::default() };
    let connect_unauthenticated = || connect_as(Conn::unauthenticated(1, "TEST".into(), addr, addr), 64 * KIB, times);
    let mut busy = connect_unauthenticated();
    let begin = tokio::time::Instant::now();
    while !busy.end.is_finished() {
        let _ = busy.peer.write_all(&request(key::ECHO, b"x")).await;
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    assert!(matches!(busy.end.await.unwrap(), CloseReason::Refused(why) if why.contains("authenticate in time")));
    assert!(begin.elapsed() < Duration::from_secs(7), "{:?}", begin.elapsed());
    let mut long = connect_unauthenticated();
    long.peer.write_all(&request(key::ECHO, &[0; 9 * KIB])).await.unwrap();
    assert!(matches!(long.end.await.unwrap(), CloseReason::Refused(why) if why.contains("8192")));
}

#[tokio::test(start_paused = true)]
async fn redirected_client_gets_all_responses_before_the_close() {
    let mut client = connect(64 * KIB);
    let burst =
        [request(key::SLOW, b"first"), request(key::REDIRECT, b"second"), request(key::SLOW, b"third")].concat();
    // A partly received request also delays the close.
    let next = request(key::ECHO, b"fourth");
    let (begin, rest) = next.split_at(7);
    client.peer.write_all(&[&burst, begin].concat()).await.unwrap();
    for expected in [&b"first"[..], b"second", b"third"] {
        assert_eq!(&read_response(&mut client.peer).await[2..], expected);
    }
    client.peer.write_all(rest).await.unwrap();
    assert_eq!(&read_response(&mut client.peer).await[2..], b"fourth");
    assert!(matches!(client.end.await.unwrap(), CloseReason::Redirected));
}
