//! What the console shows of a delivery stream. It has no secrets.

use std::collections::BTreeMap;

use millrace_delivery::failure::LastError;
use millrace_frontend::cluster::load;
use millrace_metadata::{Image, NodeId};

use crate::documents::{DeliveryStream, PROGRESS, Progress, STREAMS};

pub struct StreamSummary {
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
    pub error: Option<LastError>,
}

impl StreamSummary {
    /// The names of all delivery streams.
    pub fn names(image: &Image) -> Vec<String> {
        image.documents().under(STREAMS).map(|document| document.key[STREAMS.len()..].to_owned()).collect()
    }

    pub fn of(image: &Image, name: &str) -> Option<StreamSummary> {
        let (stream, _) = load::<DeliveryStream>(image, STREAMS, name).ok()??;
        let (progress, _) = load::<Progress>(image, PROGRESS, name).ok()??;

        Some(StreamSummary {
            source: stream.source.kind.stream_type().as_str(),
            destination: format!("{:?}", stream.destination.kind()),
            topic: stream.source_topic(image).map(|topic| topic.name.to_string()),
            broker: progress.owner.map(|owner| owner.broker),
            offsets: progress.offsets,
            error: progress.error,
        })
    }
}
