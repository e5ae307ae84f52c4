//! An HTTP proxy on loopback that records requests and injects faults. Each connection carries one request.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

const BUFFER_BYTES: usize = 256 << 10;
const DENIED: &[u8] = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
const UNAVAILABLE: &[u8] = b"HTTP/1.1 503 Slow Down\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

#[derive(Debug, Clone)]
pub struct HttpRequest {
    pub method: String,
    /// The path and the query.
    pub target: String,
    pub body_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpFault {
    None,
    Delay(Duration),
    /// Responds with 503. The server gets nothing.
    Unavailable,
    /// Responds with 403. The server gets nothing.
    Denied,
    /// The server gets the request, and the client no response.
    DropResponse,
    /// Flips a bit in the last byte of the response.
    Corrupt,
    /// Forwards the request once the rule is replaced, even if its client is gone by then.
    Hold,
}

type Rule = Box<dyn FnMut(&HttpRequest) -> HttpFault + Send>;

#[derive(Default)]
struct State {
    rule: Option<Rule>,
    rule_number: u64,
    requests: Vec<HttpRequest>,
    held: usize,
    /// In bytes per second, for all responses together.
    bandwidth: Option<f64>,
    busy_until: Option<Instant>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    rule_changed: Condvar,
}

/// Its threads run until the process exits.
pub struct HttpProxy {
    pub url: String,
    shared: Arc<Shared>,
}

impl HttpProxy {
    /// `server` is `http://IP:PORT`.
    pub fn start(server: &str) -> anyhow::Result<HttpProxy> {
        let server: SocketAddr = server.trim_start_matches("http://").parse()?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let proxy = HttpProxy { url: format!("http://{}", listener.local_addr()?), shared: Arc::default() };

        let shared = proxy.shared.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let shared = shared.clone();
                thread::spawn(move || shared.relay(client, server));
            }
        });
        Ok(proxy)
    }

    /// Also releases the held requests.
    pub fn set_rule(&self, rule: impl FnMut(&HttpRequest) -> HttpFault + Send + 'static) {
        let mut state = self.shared.lock();
        state.rule = Some(Box::new(rule));
        state.rule_number += 1;
        state.held = 0;
        self.shared.rule_changed.notify_all();
    }

    pub fn heal(&self) {
        self.set_rule(|_| HttpFault::None);
    }

    pub fn limit_bandwidth(&self, bytes_per_second: Option<f64>) {
        self.shared.lock().bandwidth = bytes_per_second;
    }

    /// All requests so far.
    pub fn requests(&self) -> Vec<HttpRequest> {
        self.shared.lock().requests.clone()
    }

    pub fn held_requests(&self) -> usize {
        self.shared.lock().held
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn relay(&self, mut client: TcpStream, server: SocketAddr) -> io::Result<()> {
        client.set_nodelay(true)?;
        let (request, bytes) = read_request(&client)?;

        let fault = self.admit(request);
        match fault {
            HttpFault::Unavailable => return client.write_all(UNAVAILABLE),
            HttpFault::Denied => return client.write_all(DENIED),
            HttpFault::Delay(delay) => thread::sleep(delay),
            _ => {}
        }

        let mut server = TcpStream::connect(server)?;
        server.set_nodelay(true)?;
        server.write_all(&bytes)?;

        match fault {
            HttpFault::DropResponse => io::copy(&mut server, &mut io::sink()).map(drop),
            HttpFault::Corrupt => {
                let mut response = Vec::new();
                server.read_to_end(&mut response)?;
                if let Some(last) = response.last_mut() {
                    *last ^= 1;
                }
                client.write_all(&response)
            }
            _ => self.copy(server, client),
        }
    }

    /// Records the request, and waits while it is held.
    fn admit(&self, request: HttpRequest) -> HttpFault {
        let mut state = self.lock();
        let fault = state.rule.as_mut().map_or(HttpFault::None, |rule| rule(&request));
        state.requests.push(request);

        if fault == HttpFault::Hold {
            let rule_number = state.rule_number;
            state.held += 1;
            drop(self.rule_changed.wait_while(state, |state| state.rule_number == rule_number));
        }
        fault
    }

    fn copy(&self, mut server: TcpStream, mut client: TcpStream) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let read = server.read(&mut buffer)?;
            if read == 0 {
                return Ok(());
            }

            thread::sleep(self.transmission_delay(read));
            client.write_all(&buffer[..read])?;
        }
    }

    fn transmission_delay(&self, bytes: usize) -> Duration {
        let mut state = self.lock();
        let Some(bandwidth) = state.bandwidth else { return Duration::ZERO };

        let now = Instant::now();
        let start = state.busy_until.map_or(now, |busy_until| busy_until.max(now));
        state.busy_until = Some(start + Duration::from_secs_f64(bytes as f64 / bandwidth));
        start - now
    }
}

/// Returns the request, and its bytes with a header that makes the server close the connection.
fn read_request(client: &TcpStream) -> io::Result<(HttpRequest, Vec<u8>)> {
    let mut reader = BufReader::new(client);
    let lines = reader.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let lines = lines.collect::<io::Result<Vec<_>>>()?;

    let length = |line: &String| line.to_ascii_lowercase().strip_prefix("content-length:")?.trim().parse().ok();
    let mut words = lines.first().ok_or(io::ErrorKind::UnexpectedEof)?.split(' ').map(str::to_owned);
    let request = HttpRequest {
        method: words.next().unwrap_or_default(),
        target: words.next().unwrap_or_default(),
        body_bytes: lines.iter().find_map(length).unwrap_or(0),
    };

    let mut bytes = format!("{}\r\nconnection: close\r\n\r\n", lines.join("\r\n")).into_bytes();
    let head_bytes = bytes.len();
    bytes.resize(head_bytes + request.body_bytes, 0);
    reader.read_exact(&mut bytes[head_bytes..])?;
    Ok((request, bytes))
}
