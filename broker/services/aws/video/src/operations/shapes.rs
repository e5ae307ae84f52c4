//! Parts of the input that several operations share.

use millrace_aws::{Call, Error, Timestamp};
use millrace_aws_model::required;
use millrace_aws_model::video_archive::{FragmentSelector, FragmentSelectorType};

use crate::index::Clock;
use crate::search::Selector;
use crate::service::Video;
use crate::stream::{Stream, View};

const VERSION_LEN: usize = 20;

/// Without `default_end`, the input must have an end.
pub fn selector(input: FragmentSelector, default_end: Option<Timestamp>) -> Result<Selector, Error> {
    let range = required("timestampRange", input.timestamp_range)?;
    let start = required("timestampRange.startTimestamp", range.start_timestamp)?;
    let end = required("timestampRange.endTimestamp", range.end_timestamp.or(default_end))?;
    Selector::new(clock(input.fragment_selector_type), start, end)
}

pub fn clock(kind: Option<FragmentSelectorType>) -> Clock {
    match kind {
        Some(FragmentSelectorType::ProducerTimestamp) => Clock::ProducerTimestamp,
        Some(FragmentSelectorType::ServerTimestamp) => Clock::ServerTimestamp,
        None => Clock::default(),
    }
}

pub fn random_id(length: usize) -> String {
    let mut id = uuid::Uuid::new_v4().simple().to_string();
    id.truncate(length);
    id
}

pub fn new_version() -> String {
    random_id(VERSION_LEN)
}

/// The stream with a new version, if it has the version `expected`.
pub fn next_version(view: &View, expected: &str) -> Result<Stream, Error> {
    if view.stream.version != expected {
        let why = format!("Stream {} has another version; get the current one from DescribeStream.", view.name);
        return Err(Error::new("VersionMismatchException", why));
    }
    Ok(Stream { version: new_version(), ..view.stream.clone() })
}

/// The URL at which the caller reaches the media operations.
pub fn data_endpoint(video: &Video, call: &Call) -> Result<String, Error> {
    video.settings.endpoint.as_ref().map_or_else(|| call.origin(), |url| Ok(url.trim_end_matches('/').to_owned()))
}
