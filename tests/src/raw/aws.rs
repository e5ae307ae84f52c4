//! AWS requests without an SDK, on one connection to a local port. A broker without access keys checks no signature.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

pub struct AwsPort(BufReader<TcpStream>);

impl AwsPort {
    pub fn open(port: u16) -> Result<AwsPort> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        Ok(AwsPort(BufReader::new(stream)))
    }

    /// `target` is the value of `X-Amz-Target`.
    pub fn call(&mut self, target: &str, input: &Value) -> Result<Value> {
        self.post("/", &format!("x-amz-target: {target}\r\n"), input)
    }

    pub fn create_delivery_stream(&mut self, input: &Value) -> Result<Value> {
        self.call("Firehose_20150804.CreateDeliveryStream", input)
    }

    /// With the KCL's key.
    pub fn create_lease_table(&mut self, name: &str) -> Result<Value> {
        let input = json!({
            "TableName": name,
            "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "leaseKey", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "leaseKey", "AttributeType": "S"}],
        });
        self.call("DynamoDB_20120810.CreateTable", &input)
    }

    /// From the start of a stream to the function `function`.
    pub fn create_mapping(&mut self, stream: &str) -> Result<Value> {
        let source = format!("arn:aws:kinesis:us-east-1:000000000000:stream/{stream}");
        let input = json!({"EventSourceArn": source, "FunctionName": "function", "StartingPosition": "TRIM_HORIZON"});
        self.post("/2015-03-31/event-source-mappings", "", &input)
    }

    /// The endpoint selects CloudWatch only by the scope of a signature.
    pub fn put_metric_data(&mut self, input: &Value) -> Result<Value> {
        let scope = "Credential=any/20300101/us-east-1/monitoring/aws4_request";
        let signature = format!("AWS4-HMAC-SHA256 {scope}, SignedHeaders=host, Signature={}", "0".repeat(64));
        let headers =
            format!("x-amz-target: GraniteServiceVersion20100801.PutMetricData\r\nauthorization: {signature}\r\n");
        self.post("/", &headers, input)
    }

    /// Each header ends with CRLF. The error has the body of a response that is not a success.
    fn post(&mut self, path: &str, headers: &str, input: &Value) -> Result<Value> {
        let body = input.to_string();
        let request =
            format!("POST {path} HTTP/1.1\r\nhost: localhost\r\n{headers}content-length: {}\r\n\r\n{body}", body.len());
        self.0.get_mut().write_all(request.as_bytes())?;

        let (status, body) = read_message(&mut self.0)?;
        ensure!(status.starts_with("HTTP/1.1 20"), "{status}{}", String::from_utf8_lossy(&body));
        Ok(serde_json::from_slice(&body)?)
    }
}

/// The first line and the body of an HTTP message that has a `Content-Length`.
pub fn read_message(reader: &mut BufReader<TcpStream>) -> Result<(String, Vec<u8>)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(reader.read_line(&mut head)? > 0, "the connection was closed");
    }

    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).context("no content-length")?;
    let mut body = vec![0; length.parse()?];
    reader.read_exact(&mut body)?;
    Ok((head.lines().next().unwrap_or_default().to_owned(), body))
}
