//! What the console needs from the broker that serves it.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use millrace_http::Holder;
use millrace_metadata::NodeId;
use millrace_registry::client::Client as RegistryClient;
use millrace_security::Principal;
use millrace_security::sasl::Mechanism;
use serde::Serialize;

use crate::user_client::UserClient;

/// Only the client is subject to ACLs. Before a page shows anything else, it asks the cluster for the user's rights.
pub trait Host: Send + Sync {
    /// Settings for a client of the console's Kafka listener on behalf of `peer`, without credentials.
    fn client(&self, peer: SocketAddr) -> UserClient;

    fn counters(&self) -> Counters;

    fn privileges(&self, user: &Principal, address: IpAddr) -> Privileges;

    /// Whether the user has Write on the transactional id, for which Kafka reports no authorized operations.
    fn may_fence_producer(&self, user: &Principal, address: IpAddr, transactional_id: &str) -> bool;

    /// This broker's schema registry, with the user's rights. `None` if it serves none.
    fn own_registry(&self, user: &Principal, address: IpAddr) -> Option<RegistryClient>;

    /// That of `schema.registry.url`, with the broker's credentials. It only decodes records that the user has read.
    fn external_registry(&self) -> Option<RegistryClient>;

    fn data_stream(&self, name: &str) -> Option<DataStream>;

    fn delivery_stream_names(&self) -> Vec<String>;

    fn delivery_stream(&self, name: &str) -> Option<DeliveryStream>;

    fn video_streams(&self) -> Vec<VideoStream>;

    /// The newest media of a video stream. Implement it: the default serves only implementations for release 0.3.0.
    fn video_clip<'a>(
        &'a self,
        stream: &'a str,
        seconds: u32,
        user: &'a Principal,
        holder: Holder,
    ) -> BoxFuture<'a, Result<Clip, ClipError>> {
        Box::pin(self.latest_clip(stream, seconds, user, holder).map_err(ClipError::NoMedia))
    }

    former_host_methods!();
}

/// The rights that the authorized operations of KIP-430 do not report.
#[derive(Debug, Clone, Copy)]
pub struct Privileges {
    /// As a super user, or without an authorizer.
    pub ignores_acls: bool,
    /// At least one name.
    pub creates_topics: bool,
    /// Through Delete on the cluster.
    pub deletes_all_topics: bool,
}

#[derive(Debug, Clone)]
pub struct DataStream {
    pub created_ms: i64,
    pub on_demand: bool,
    /// Sorted by hash key.
    pub open_shards: Vec<Shard>,
    pub closed_shards: usize,
}

#[derive(Debug, Clone)]
pub struct Shard {
    pub name: String,
    pub id: u32,
    pub parents: Vec<u32>,
    /// The hash key range, inclusive.
    pub low: u128,
    pub high: u128,
    pub partition: Option<i32>,
    pub first_offset: i64,
}

#[derive(Debug, Clone, Default)]
pub struct DeliveryStream {
    /// The `DeliveryStreamType`.
    pub source: &'static str,
    /// The kind of destination, such as `Splunk`.
    pub destination: String,
    /// The source's topic. `None` once it is deleted.
    pub topic: Option<String>,
    /// The broker that runs the delivery.
    pub broker: Option<NodeId>,
    /// The first undelivered offset, by partition.
    pub offsets: BTreeMap<i32, i64>,
    pub error: Option<DeliveryError>,
}

#[derive(Debug, Clone, Serialize)]
pub struct DeliveryError {
    pub code: String,
    pub message: String,
    /// When the failures began, in ms since 1970.
    pub since: i64,
}

/// An MP4 file, produced as it is read.
pub type Clip = BoxStream<'static, Result<Bytes, String>>;

#[derive(Debug, Clone, thiserror::Error)]
pub enum ClipError {
    /// The stream is empty or does not exist.
    #[error("{0}")]
    NoMedia(String),
    /// The broker's settings keep video from the console. The text names the setting.
    #[error("{0}")]
    Denied(String),
    /// A read failed, or a limit is reached. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The media does not fit MP4, or the broker lacks its master key. A retry does not help.
    #[error("{0}")]
    Unplayable(String),
}

#[derive(Debug, Clone, Serialize)]
pub struct VideoStream {
    pub name: String,
    pub device_name: Option<String>,
    pub created_ms: i64,
    pub retention_hours: i64,
}

/// One broker's totals since it started.
#[derive(Debug, Clone, Default)]
pub struct Counters {
    pub records_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Produce requests by duration: each bucket's upper bound in seconds, and its own count.
    pub produce_times: Vec<(f64, u64)>,
}

#[derive(Debug, Clone)]
pub struct Options {
    pub node_id: i32,
    /// Starts with a slash, and does not end with one.
    pub path: String,
    pub read_only: bool,
    /// Accepted in `Host` besides IP addresses and `localhost`. In lower case.
    pub hosts: Vec<String>,
    pub authentication: Authentication,
}

#[derive(Debug, Clone)]
pub enum Authentication {
    /// Users sign in with one of the listener's mechanisms.
    Sasl { mechanisms: Vec<Mechanism>, allow_without_tls: bool },
    /// The listener authenticates nobody. Browsers on this machine act as `User:ANONYMOUS`.
    Loopback,
    /// The listener authenticates by certificate, which the console cannot present for a user.
    Unavailable,
}
