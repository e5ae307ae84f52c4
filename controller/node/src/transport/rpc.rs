//! Headers, limits and helpers that all gRPC services share.

use std::time::Duration;

use futures::Stream;
use tokio::sync::mpsc;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use crate::raft::RaftId;

/// Bytes of one message. An append carries at most 4 MiB of entries and one entry more, and one entry the partitions
/// of one request.
pub const MESSAGE_MAX: usize = 64 << 20;
/// The names of the cluster and of the node that a call is meant for.
pub const CLUSTER_KEY: &str = "millrace-cluster";
pub const NODE_KEY: &str = "millrace-node";
/// Which version of the calls the sender speaks.
pub const PROTOCOL_KEY: &str = "millrace-protocol";
/// The version of the calls that this software speaks, and the newest one that it understands.
pub const PROTOCOL: u32 = 1;
/// A sign of life when there is nothing to say.
pub const KEEPALIVE: Duration = Duration::from_secs(1);

/// The request with the names of its addressee.
pub fn addressed<T>(message: T, cluster: &str, node: RaftId) -> Request<T> {
    let mut request = Request::new(message);
    // A cluster id that is no header text cannot be anybody's: the receiver then misses it and refuses.
    if let Ok(cluster) = MetadataValue::try_from(cluster) {
        request.metadata_mut().insert(CLUSTER_KEY, cluster);
    }
    request.metadata_mut().insert(NODE_KEY, MetadataValue::from(node));
    request.metadata_mut().insert(PROTOCOL_KEY, MetadataValue::from(PROTOCOL));
    request
}

/// Refuses calls of newer software whose meaning is not known here.
pub fn check_protocol(metadata: &tonic::metadata::MetadataMap) -> Result<(), Status> {
    let spoken = metadata.get(PROTOCOL_KEY).and_then(|v| v.to_str().ok()).and_then(|v| v.parse::<u32>().ok());
    match spoken {
        Some(version) if version > PROTOCOL => Err(Status::failed_precondition(format!(
            "the caller speaks version {version} of the controllers' calls, this node up to {PROTOCOL}; upgrade this node first"
        ))),
        _ => Ok(()),
    }
}

/// The innermost cause: what lies around it only says that a connection failed.
pub fn reason(status: &tonic::Status) -> String {
    let mut cause: Option<&dyn std::error::Error> = std::error::Error::source(status);
    let mut text = status.message().to_owned();
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    text
}

/// A queue as a stream.
pub fn stream<T: Send + 'static>(mut queue: mpsc::Receiver<T>) -> impl Stream<Item = T> + Send + 'static {
    futures::stream::poll_fn(move |cx| queue.poll_recv(cx))
}
