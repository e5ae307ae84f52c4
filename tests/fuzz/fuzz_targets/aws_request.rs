//! An HTTP request to the AWS endpoint: the signature, the route, and each Kinesis handler up to its first cluster request.
//!
//! An input is lines with the operation, the content type, the `Authorization` header and the URI, followed by the body.
#![no_main]
#![allow(clippy::unwrap_used)]

mod seeds;

use std::sync::{Arc, LazyLock};

use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::Full;
use libfuzzer_sys::fuzz_target;
use millrace_aws::cluster::{Cluster, Node};
use millrace_aws::{Access, Authentication, Endpoint, paging};
use millrace_client::Connection;
use millrace_http::Peer;
use millrace_kinesis::sequence::SequenceNumber;
use millrace_kinesis::{API, Kinesis};
use millrace_metadata::{ApiError, Command, ErrorCode, Image, NodeId, Reply};
use millrace_security::iam::AccessKeys;
use millrace_security::{Authorizer, sigv4};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

/// A broker without streams, peers or a controller.
struct Alone(watch::Sender<Arc<Image>>);

impl Node for Alone {
    fn id(&self) -> NodeId {
        1
    }

    fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.0.subscribe()
    }

    fn submit(&self, _: Command) -> BoxFuture<'_, Result<Reply, ApiError>> {
        async { Err(ErrorCode::NotController.into()) }.boxed()
    }

    fn confirm_current(&self) -> BoxFuture<'_, ()> {
        async {}.boxed()
    }

    fn connect(&self, _: NodeId) -> BoxFuture<'_, Result<Connection, String>> {
        async { Err(String::new()) }.boxed()
    }
}

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());
static ENDPOINT: LazyLock<Endpoint> = LazyLock::new(|| {
    let cluster = Cluster::new(Arc::new(Alone(Default::default())), 1);
    let kinesis = Kinesis::new(cluster, Default::default(), || false, 1 << 20, Default::default());
    let (authentication, authorizer) = (Authentication::Loopback, Arc::new(Authorizer::allow_all()));
    Endpoint::new(
        vec![API.serve(&kinesis)],
        Access { authentication, authorizer, region: None, account: None },
        1 << 30,
    )
});
static KEYS: LazyLock<AccessKeys> = LazyLock::new(|| {
    AccessKeys::read(r#"{"AccessKeys": [{"UserName": "u", "AccessKeyId": "K", "SecretAccessKey": "s"}]}"#).unwrap()
});

fn seed_corpus() {
    let signature =
        "AWS4-HMAC-SHA256 Credential=K/19700101/r/kinesis/aws4_request, SignedHeaders=host;x-amz-target, Signature=0";
    let json = r#"{"StreamName":"s","Records":[{"Data":"QQ==","PartitionKey":"k"}],"ShardId":"shardId-0","Tags":{"a":"b"},
        "ConsumerARN":"arn:aws:kinesis:r:0:stream/s/consumer/c:1","StartingPosition":{"Type":"AT_TIMESTAMP","Timestamp":1.5},
        "ShardFilter":{"Type":"AT_LATEST"},"ShardIterator":"AAAA","ShardToSplit":"shardId-0","NewStartingHashKey":"1"}"#;
    let cbor = b"\xbf\x6aStreamName\x61s\x64Data\x41A\x6cPartitionKey\x61k\x69Timestamp\xc1\x01\xff";
    let operations =
        "CreateStream PutRecord PutRecords GetRecords ListShards SubscribeToShard SplitShard AddTagsToStream";
    seeds::write(operations.split(' ').flat_map(|operation| {
        [("json", json.as_bytes()), ("cbor", cbor)]
            .map(|(kind, body)| [format!("{operation}\n{kind}\n{signature}\n/a%20?b=c\n").as_bytes(), body].concat())
    }));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    if let Some(number) = SequenceNumber::parse(&text) {
        assert_eq!(number.to_string(), text.trim_start_matches('0'));
    }
    let _ = paging::parse_token::<(String, i64)>(&text);
    let [operation, kind, signature, uri, body] = Vec::from_iter(input.splitn(5, |byte| *byte == b'\n'))[..] else { return };
    let request = http::Request::post(uri)
        .header("x-amz-target", [b"Kinesis_20131202.", operation].concat())
        .header("content-type", [b"application/x-amz-", kind].concat())
        .header("authorization", signature)
        .header("x-amz-date", "19700101T000000Z");
    let Ok(request) = request.body(Full::new(bytes::Bytes::copy_from_slice(body))) else { return };
    if let Ok(header) = sigv4::Authorization::parse(request.headers()) {
        let (method, uri, headers) = (request.method(), request.uri(), request.headers());
        assert!(header.verify(&KEYS, sigv4::Request { method, uri, headers, payload_hash: "" }, Default::default()).is_err());
    }
    let status = RUNTIME.block_on(ENDPOINT.handle(request, Peer::new(([127, 0, 0, 1], 1).into(), false))).status();
    assert!(!status.is_server_error(), "{status}");
});
