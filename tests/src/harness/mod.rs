//! Starts, stops and kills brokers for tests: free ports, a data directory of its own, logs kept and judged.
//! The same [`Spec`] starts Millrace or the Apache Kafka that it is compared with.

mod broker;
mod kafka;
pub use kafka::{jars as kafka_jars, msk_jars, msk_tool, tool as kafka_tool};
mod logs;
mod ports;
pub mod proc;
pub mod require;
mod spec;

pub use broker::{Broker, Launch, millrace_binary, program};
pub use logs::{LogScan, Problem};
pub use ports::free_port;
pub use spec::{Dir, Peer, Spec};

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

/// The folder that holds what was fetched or built for the tests and may be reused: jars, virtual
/// environments, copies of client crates. `MILLRACE_CACHE` moves it.
pub fn cache_dir() -> PathBuf {
    if let Some(dir) = std::env::var_os("MILLRACE_CACHE") {
        return PathBuf::from(dir);
    }
    let home = std::env::var_os("HOME").unwrap_or_else(|| "/root".into());
    PathBuf::from(home).join(".cache/millrace")
}

/// The root of the repository.
pub fn repo_root() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// What a broker with `http.listeners` on this port of the machine tells of itself.
pub fn metrics(port: u16) -> anyhow::Result<String> {
    let (status, page) = http_get(port, "/metrics", "*/*")?;
    anyhow::ensure!(status == 200, "status {status}: {page}");
    Ok(page)
}

/// Asks for a page of this machine in the formats that are accepted: its status, and what it says.
pub fn http_get(port: u16, path: &str, accept: &str) -> anyhow::Result<(u16, String)> {
    http(port, &format!("GET {path}"), accept, "")
}

/// Puts something onto a page of this machine: the status, and what is said to it.
pub fn http_put(port: u16, path: &str, body: &str) -> anyhow::Result<(u16, String)> {
    http(port, &format!("PUT {path}"), "*/*", body)
}

fn http(port: u16, what: &str, accept: &str, body: &str) -> anyhow::Result<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    // The earlier version of the protocol has no pieces that would have to be put together.
    let length = body.len();
    write!(stream, "{what} HTTP/1.0\r\nhost: localhost\r\naccept: {accept}\r\ncontent-length: {length}\r\n\r\n{body}")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, page) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head.split(' ').nth(1).unwrap_or_default().parse()?;
    Ok((status, page.to_owned()))
}
