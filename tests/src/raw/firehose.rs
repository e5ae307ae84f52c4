//! A Firehose request without an SDK.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use serde_json::Value;

/// Calls CreateDeliveryStream on a local port. A broker without access keys needs no signature.
pub fn create_delivery_stream(port: u16, request: &Value) -> Result<()> {
    let (mut stream, body, mut response) =
        (TcpStream::connect(("127.0.0.1", port))?, request.to_string(), String::new());
    let headers = "x-amz-target: Firehose_20150804.CreateDeliveryStream\r\nhost: localhost\r\nconnection: close";
    write!(stream, "POST / HTTP/1.1\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len())?;
    stream.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
    Ok(())
}
