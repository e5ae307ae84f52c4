//! The systems that receive records.

pub mod http;
pub mod opensearch;
pub mod redshift;
pub mod splunk;
mod sql;

use self::http::Http;
use self::opensearch::OpenSearch;
use self::splunk::Splunk;
use crate::record::{ErrorDetails, Record};
use millrace_delivery::failure::Failure;
use millrace_delivery::outbound::Outbound;
use millrace_delivery::settings::Settings;

/// AWS's limit for an HTTP endpoint. It also bounds the size of OpenSearch's response.
pub const MAX_REQUEST_RECORDS: usize = 10_000;

/// A destination that receives records in HTTP requests.
pub enum Endpoint {
    Http(Http),
    OpenSearch(OpenSearch),
    Splunk(Splunk),
}

impl Endpoint {
    /// Sends one request for the delivery stream with this ARN and id. Returns the records that failed individually, by
    /// their index.
    pub async fn send(
        &self,
        outbound: &Outbound,
        arn: &str,
        id: &str,
        records: &[Record],
    ) -> Result<Vec<(usize, Failure)>, Failure> {
        match self {
            Endpoint::Http(http) => http.send(outbound, arn, id, records).await.map(|()| Vec::new()),
            Endpoint::OpenSearch(opensearch) => opensearch.send(outbound, id, records).await,
            Endpoint::Splunk(splunk) => splunk.send(outbound, id, records).await,
        }
    }

    pub fn check_settings(&self, settings: &Settings) -> Result<(), String> {
        match self {
            Endpoint::Http(http) => settings.allowed_destinations.check(&http.url),
            Endpoint::OpenSearch(opensearch) => opensearch.check_settings(settings),
            Endpoint::Splunk(splunk) => settings.allowed_destinations.check(&splunk.url),
        }
    }

    /// The value of `!{firehose:error-output-type}`.
    pub fn error_type(&self) -> &'static str {
        match self {
            Endpoint::Http(_) => "http-endpoint-failed",
            Endpoint::OpenSearch(opensearch) if opensearch.elasticsearch => "elasticsearch-failed",
            Endpoint::OpenSearch(_) => "AmazonOpenSearchService-failed",
            Endpoint::Splunk(_) => "splunk-failed",
        }
    }

    /// The members that this destination adds to an error record.
    pub fn error_details(&self, stream_id: &str, record: &Record) -> ErrorDetails<'_> {
        let id = record.origin.id();
        match self {
            Endpoint::Http(_) => ErrorDetails::Http { subsequence_number: record.origin.subsequence, data_id: id },
            Endpoint::OpenSearch(opensearch) => opensearch.error_details(stream_id, record),
            Endpoint::Splunk(_) => ErrorDetails::Splunk { event_id: id },
        }
    }
}
