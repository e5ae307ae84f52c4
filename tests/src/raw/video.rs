//! A blocking Kinesis Video client for a local port, and Matroska for it to send. It signs with a dummy key.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use millrace_security::sasl::{AwsCredentials, Secret};
use millrace_security::sigv4;
use reqwest::Method;
use reqwest::header::HeaderMap;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

/// One HTTP/1.1 request whose response has the status 200.
pub struct Request(BufReader<TcpStream>);

impl Request {
    pub fn call(port: u16, path: &str, input: &Value) -> Result<Request> {
        let body = input.to_string();
        Request::start(port, path, &[("content-length", &body.len().to_string())], &body)
    }

    pub fn put_media(port: u16, stream: &str) -> Result<Request> {
        let headers = [
            ("transfer-encoding", "chunked"),
            ("x-amzn-stream-name", stream),
            ("x-amzn-fragment-timecode-type", "RELATIVE"),
        ];
        Request::start(port, "/putMedia", &headers, "")
    }

    fn start(port: u16, path: &str, fields: &[(&'static str, &str)], body: &str) -> Result<Request> {
        let (key_id, secret, region) = ("dummy".to_owned(), Secret::new("dummy".to_owned()), "us-east-1".to_owned());
        let (credentials, mut headers) =
            (AwsCredentials { key_id, secret, session_token: None, region }, HeaderMap::new());
        for (name, value) in fields {
            headers.insert(*name, value.parse()?);
        }
        let target = (&Method::POST, &format!("http://127.0.0.1:{port}{path}").parse()?);
        sigv4::sign((&credentials, "kinesisvideo"), target, &mut headers, body.as_bytes(), UNIX_EPOCH.elapsed()?)?;
        let mut text = format!("POST {path} HTTP/1.1\r\n");
        for (name, value) in &headers {
            text += &format!("{name}: {}\r\n", value.to_str()?);
        }
        let mut socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.write_all(format!("{text}\r\n{body}").as_bytes())?;
        let (mut reader, mut head) = (BufReader::new(socket), String::new());
        while reader.read_line(&mut head)? > "\r\n".len() {}
        ensure!(head.starts_with("HTTP/1.1 200"), "{path}: {head}{}", String::from_utf8_lossy(reader.buffer()));
        Ok(Request(reader))
    }

    /// An empty chunk ends the request.
    pub fn send_chunk(&mut self, data: &[u8]) -> Result<()> {
        Ok(self.0.get_mut().write_all(&[format!("{:x}\r\n", data.len()).as_bytes(), data, b"\r\n"].concat())?)
    }

    /// `None` at the end of the response.
    pub fn read_chunk(&mut self) -> Result<Option<Vec<u8>>> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let length = usize::from_str_radix(line.trim(), 16)?;
        let mut data = vec![0; length + "\r\n".len()];
        self.0.read_exact(&mut data)?;
        data.truncate(length);
        Ok((length > 0).then_some(data))
    }
}

fn element(id: &[u8], body: &[u8]) -> Vec<u8> {
    [id, &(1 << 56 | body.len() as u64).to_be_bytes(), body].concat()
}

/// The EBML header, the start of a Segment, and one video track.
pub fn header() -> Vec<u8> {
    let track = [element(b"\xD7", &[1]), element(b"\x83", &[1]), element(b"\x86", b"V_MPEG4/ISO/AVC")].concat();
    let ebml = element(b"\x1A\x45\xDF\xA3", &element(b"\x42\x82", b"matroska"));
    [&ebml[..], b"\x18\x53\x80\x67\xFF", &element(b"\x16\x54\xAE\x6B", &element(b"\xAE", &track))].concat()
}

/// One second with `frames` copies of `frame`.
pub fn cluster(second: u64, frames: u16, frame: &[u8]) -> Vec<u8> {
    let block = |index: u16| {
        element(b"\xA3", &[b"\x81", &(index * (1000 / frames)).to_be_bytes()[..], b"\x80", frame].concat())
    };
    let children = [element(b"\xE7", &(second * 1000).to_be_bytes())].into_iter().chain((0..frames).map(block));
    element(b"\x1F\x43\xB6\x75", &Vec::from_iter(children).concat())
}
