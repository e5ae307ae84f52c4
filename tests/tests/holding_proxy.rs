//! A proxy in front of one broker that can hold a request back.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, spawn};

use anyhow::Result;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, decode_request_header_from_buffer};
use millrace_tests::raw::Conn;

struct Rule {
    api_key: i16,
    min_version: i16,
    held: Sender<Held>,
}

pub struct Proxy {
    pub addr: SocketAddr,
    rule: Arc<Mutex<Option<Rule>>>,
    response_bytes: Arc<AtomicUsize>,
}

/// A request that has not reached the broker. If the broker stops, the sender keeps waiting, as for a host without power.
pub struct Held {
    frame: Vec<u8>,
    sender: TcpStream,
    broker: TcpStream,
    responses: JoinHandle<()>,
    is_held: Arc<AtomicBool>,
}

impl Proxy {
    pub fn start(broker: SocketAddr) -> Result<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = Proxy { addr: listener.local_addr()?, rule: Arc::default(), response_bytes: Arc::default() };
        let rule = proxy.rule.clone();
        let response_bytes = proxy.response_bytes.clone();
        spawn(move || {
            for sender in listener.incoming().flatten() {
                let rule = rule.clone();
                let response_bytes = response_bytes.clone();
                spawn(move || relay(sender, broker, &rule, response_bytes));
            }
        });
        Ok(proxy)
    }

    /// Holds the next matching request.
    pub fn hold(&self, api: ApiKey, min_version: i16) -> Receiver<Held> {
        self.hold_key(api as i16, min_version)
    }

    /// Also for Millrace's own APIs.
    pub fn hold_key(&self, api_key: i16, min_version: i16) -> Receiver<Held> {
        let (held, receiver) = channel();
        *self.rule.lock().unwrap() = Some(Rule { api_key, min_version, held });
        receiver
    }

    pub fn response_bytes(&self) -> usize {
        self.response_bytes.load(Ordering::SeqCst)
    }
}

impl Held {
    pub fn decode<R: Decodable>(&self) -> Result<R> {
        let mut bytes = &self.frame[4..];
        let header = decode_request_header_from_buffer(&mut bytes)?;
        R::decode(&mut bytes, header.request_api_version)
    }

    /// Makes the sender retry.
    pub fn disconnect_sender(self) -> Result<Held> {
        self.sender.shutdown(Shutdown::Both)?;
        Ok(self)
    }

    /// Delivers the request of a disconnected sender, and waits for the broker's response.
    pub fn deliver(mut self) -> Result<()> {
        self.broker.write_all(&self.frame)?;
        self.responses.join().unwrap();
        Ok(())
    }

    /// Sends a copy on another connection, and waits for the broker's response.
    pub fn duplicate(&self, mut conn: Conn) -> Result<()> {
        conn.send_bytes(&self.frame)?;
        conn.receive().map(drop)
    }

    /// Delivers the request to a sender that still waits, and relays its later requests.
    pub fn resume(mut self) -> Result<()> {
        self.is_held.store(false, Ordering::SeqCst);
        self.broker.write_all(&self.frame)?;
        spawn(move || forward(self.sender, self.broker, &self.is_held, &AtomicUsize::new(0)));
        Ok(())
    }
}

fn relay(
    mut sender: TcpStream,
    broker: SocketAddr,
    rule: &Mutex<Option<Rule>>,
    response_bytes: Arc<AtomicUsize>,
) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker)?;
    sender.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let from = broker.try_clone()?;
    let to = sender.try_clone()?;
    let is_held = Arc::new(AtomicBool::new(false));
    let flag = is_held.clone();
    let responses = spawn(move || forward(from, to, &flag, &response_bytes));

    while let Ok(frame) = read_frame(&mut sender) {
        let api = i16::from_be_bytes([frame[4], frame[5]]);
        let version = i16::from_be_bytes([frame[6], frame[7]]);
        if let Some(rule) = rule.lock().unwrap().take_if(|rule| rule.api_key == api && version >= rule.min_version) {
            is_held.store(true, Ordering::SeqCst);
            rule.held.send(Held { frame, sender, broker, responses, is_held }).unwrap();
            return Ok(());
        }
        broker.write_all(&frame)?;
    }
    broker.shutdown(Shutdown::Both)
}

/// Ends with the first frame that cannot be read or written.
fn forward(mut from: TcpStream, mut to: TcpStream, is_held: &AtomicBool, bytes: &AtomicUsize) {
    while let Ok(frame) = read_frame(&mut from) {
        bytes.fetch_add(frame.len(), Ordering::SeqCst);
        if to.write_all(&frame).is_err() {
            break;
        }
    }

    if !is_held.load(Ordering::SeqCst) {
        let _ = to.shutdown(Shutdown::Both);
    }
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut frame = size.to_vec();
    frame.resize(4 + u32::from_be_bytes(size) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}
