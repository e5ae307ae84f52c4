//! A mock cluster behind in-memory streams. It serves the handshake and metadata, and hands every other request to the
//! test.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use millrace_wire::header::request_header_version;
use millrace_wire::kp::protocol::{Decodable, Encodable, Request};
use millrace_wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use millrace_wire::messages::older::ApiVersionsResponse;
use millrace_wire::messages::older::api_versions_response::ApiVersion;
use millrace_wire::messages::{ApiKey, BrokerId, DescribeConfigsResponse, MetadataResponse, RequestHeader};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{mpsc, oneshot};

use crate::client::Client;
use crate::config::ClientConfig;
use crate::protocol::{str_bytes, topic_name};
use crate::transport::{Connector, Stream};

/// The only topic. It has one partition.
pub const TOPIC: &str = "t";

/// A request that waits for the test. Dropping it closes the connection.
pub struct Call {
    pub address: String,
    header: RequestHeader,
    body: Bytes,
    reply: oneshot::Sender<Vec<u8>>,
}

impl Call {
    pub fn request<R: Request>(&self) -> R {
        assert_eq!(self.header.request_api_key, R::KEY);
        R::decode(&mut self.body.clone(), self.header.request_api_version).unwrap()
    }

    pub fn respond(self, response: &impl Encodable) {
        let RequestHeader { request_api_key: key, request_api_version: version, correlation_id, .. } = self.header;
        let _ =
            self.reply.send(millrace_wire::encode_response(key, version, correlation_id, response).unwrap().to_vec());
    }
}

/// Brokers 1 and 2, at `b1:9092` and `b2:9092`.
#[derive(Clone)]
pub struct Cluster {
    pub leader: Arc<AtomicI32>,
    calls: mpsc::UnboundedSender<Call>,
}

impl Cluster {
    pub async fn start() -> (Cluster, Client, mpsc::UnboundedReceiver<Call>) {
        let (calls, received) = mpsc::unbounded_channel();
        let cluster = Cluster { leader: Arc::new(AtomicI32::new(1)), calls };
        let config = ClientConfig { connector: Arc::new(cluster.clone()), ..ClientConfig::new("b1") };
        (cluster, Client::connect(config).await.unwrap(), received)
    }

    async fn serve(self, address: String, stream: DuplexStream) {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (replies, mut ordered) = mpsc::unbounded_channel();
        let read = async {
            while let Ok(size) = reader.read_u32().await {
                let mut frame = vec![0; size as usize];
                reader.read_exact(&mut frame).await.unwrap();
                let field = |at: usize| i16::from_be_bytes([frame[at], frame[at + 1]]);
                let header_version = request_header_version(field(0), field(2)).unwrap();
                let mut body = Bytes::from(frame);
                let header = RequestHeader::decode(&mut body, header_version).unwrap();
                let (reply, response) = oneshot::channel();
                replies.send(response).unwrap();
                self.dispatch(Call { address: address.clone(), header, body, reply });
            }
        };

        let write = async {
            while let Some(response) = ordered.recv().await
                && let Ok(frame) = response.await
                && writer.write_all(&frame).await.is_ok()
            {}
        };
        tokio::select! { () = read => {}, () = write => {} }
    }

    fn dispatch(&self, call: Call) {
        match ApiKey::try_from(call.header.request_api_key).unwrap() {
            ApiKey::ApiVersions => {
                let apis = (0..40).map(|key| ApiVersion::default().with_api_key(key).with_max_version(12));
                call.respond(&ApiVersionsResponse::default().with_api_keys(apis.collect()));
            }
            ApiKey::Metadata => {
                let brokers = [1, 2].map(|id| {
                    let broker = MetadataResponseBroker::default().with_node_id(BrokerId(id)).with_port(9092);
                    broker.with_host(str_bytes(&format!("b{id}")))
                });
                let leader = BrokerId(self.leader.load(Ordering::Relaxed));
                let topic = MetadataResponseTopic::default()
                    .with_name(Some(topic_name(TOPIC)))
                    .with_partitions(vec![MetadataResponsePartition::default().with_leader_id(leader)]);
                call.respond(&MetadataResponse::default().with_brokers(brokers.into()).with_topics(vec![topic]));
            }
            ApiKey::DescribeConfigs => call.respond(&DescribeConfigsResponse::default()),
            _ => drop(self.calls.send(call)),
        }
    }
}

impl Connector for Cluster {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        let (client, server) = tokio::io::duplex(64 * 1024);
        tokio::spawn(self.clone().serve(address.to_owned(), server));
        Box::pin(std::future::ready(Ok(Box::new(client) as Box<dyn Stream>)))
    }
}
