//! OpenSearch and Elasticsearch, through the bulk API.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::tz::TimeZone;
use millrace_aws_model::firehose::{
    DefaultDocumentIdFormat, ElasticsearchDestinationConfiguration, ElasticsearchIndexRotationPeriod as Rotation,
};
use millrace_delivery::failure::Failure;
use millrace_delivery::outbound::{Outbound, Request, Trust, headers};
use millrace_delivery::settings::{Settings, join, parse_url};
use reqwest::{StatusCode, Url};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::config_error::ConfigError;
use crate::json;
use crate::payload;
use crate::record::{ErrorDetails, Record};
use crate::time_pattern::{TimePattern, zoned};

const TIMEOUT: Duration = Duration::from_secs(180);
const MAX_RESPONSE_BYTES: usize = 16 * 1024 * 1024;
const TOO_LARGE: &str = "OS.RequestTooLarge";
/// Errors quote the values of the documents.
const RESPONSE_TOO_LARGE: &str = "OS.ResponseTooLarge";

#[derive(Serialize)]
struct Action<'a> {
    /// `create` also works for data streams, and makes a repeated document a conflict instead of a new version.
    create: Target<'a>,
}

#[derive(Serialize)]
struct Target<'a> {
    #[serde(rename = "_index")]
    index: String,
    #[serde(rename = "_id", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(rename = "_type", skip_serializing_if = "str::is_empty")]
    type_name: &'a str,
}

#[derive(Deserialize)]
struct BulkResponse {
    /// Each has one member, named after the action.
    items: Vec<BTreeMap<String, Item>>,
}

#[derive(Deserialize)]
struct Item {
    status: u16,
    #[serde(default)]
    error: Value,
}

pub struct OpenSearch {
    /// Whether it was configured as an Elasticsearch destination.
    pub elasticsearch: bool,
    /// `None` for a `DomainARN`.
    cluster: Option<Url>,
    index: String,
    rotation: TimePattern,
    type_name: String,
    document_ids: bool,
}

impl OpenSearch {
    pub fn new(
        members: &ElasticsearchDestinationConfiguration,
        elasticsearch: bool,
    ) -> Result<OpenSearch, ConfigError> {
        let cluster = members.cluster_endpoint.as_ref().map(|url| parse_url("ClusterEndpoint", url)).transpose()?;
        if cluster.is_some() == members.domain_arn.is_some() {
            return Err("specify either DomainARN or ClusterEndpoint".into());
        }

        let index = members.index_name.as_str();
        let forbidden = |c: char| c.is_uppercase() || c.is_control() || " \\/*?\"<>|,#:".contains(c);
        if index.contains(forbidden) || index.starts_with(['_', '-', '+']) {
            return Err(
                "IndexName must be lower case, without spaces or \\/*?\"<>|,#: and not start with _, - or +".into()
            );
        }

        let rotation = TimePattern::parse(match members.index_rotation_period {
            Rotation::OneHour => "-yyyy-MM-dd-HH",
            Rotation::OneDay => "-yyyy-MM-dd",
            Rotation::OneWeek => "-YYYY-'w'ww",
            Rotation::OneMonth => "-yyyy-MM",
            Rotation::NoRotation => "",
        })?;

        let id_format = members.document_id_options.as_ref().map(|options| options.default_document_id_format);
        Ok(OpenSearch {
            elasticsearch,
            cluster,
            index: index.to_owned(),
            rotation,
            type_name: members.type_name.clone().unwrap_or_default(),
            document_ids: id_format != Some(DefaultDocumentIdFormat::NoDocumentId),
        })
    }

    fn url<'a>(&'a self, settings: &'a Settings) -> Result<(&'a Url, Trust), String> {
        match (&self.cluster, &settings.opensearch_endpoint) {
            (Some(url), _) => Ok((url, Trust::User)),
            (None, Some(url)) => Ok((url, Trust::Operator("es"))),
            (None, None) => {
                Err("DomainARN requires the broker setting aws.opensearch.endpoint; or use ClusterEndpoint".into())
            }
        }
    }

    pub fn check_settings(&self, settings: &Settings) -> Result<(), String> {
        match self.url(settings)? {
            (url, Trust::User) => settings.allowed_destinations.check(url),
            (_, Trust::Operator(_)) => Ok(()),
        }
    }

    /// The metadata of a record's bulk action.
    fn target(&self, stream_id: &str, record: &Record) -> Target<'_> {
        let mut index = self.index.clone();
        self.rotation.format(&zoned(record.origin.arrival, &TimeZone::UTC), &mut index);
        let id = self.document_ids.then(|| format!("{stream_id}.{}", record.origin.id()));
        Target { index, id, type_name: &self.type_name }
    }

    pub fn error_details(&self, stream_id: &str, record: &Record) -> ErrorDetails<'_> {
        let target = self.target(stream_id, record);
        ErrorDetails::OpenSearch {
            es_document_id: target.id,
            es_index_name: target.index,
            es_type_name: target.type_name,
        }
    }

    /// Halves the requests for as long as the cluster refuses their size, or the responses are too large.
    pub async fn send(
        &self,
        outbound: &Outbound,
        stream_id: &str,
        records: &[Record],
    ) -> Result<Vec<(usize, Failure)>, Failure> {
        let mut failed = Vec::new();
        // The next one is last.
        let mut parts = vec![(0, records)];

        while let Some((first, part)) = parts.pop() {
            match self.send_once(outbound, stream_id, part).await {
                Ok(rejected) => failed.extend(rejected.into_iter().map(|(index, failure)| (first + index, failure))),
                Err(failure) if is_too_large(&failure) && part.len() == 1 => failed.push((first, failure)),
                Err(failure) if is_too_large(&failure) => {
                    let (front, back) = part.split_at(part.len() / 2);
                    parts.extend([(first + front.len(), back), (first, front)]);
                }
                Err(failure) if first == 0 => return Err(failure),
                Err(failure) => {
                    failed.extend((first..records.len()).map(|index| (index, failure.clone())));
                    break;
                }
            }
        }
        Ok(failed)
    }

    async fn send_once(
        &self,
        outbound: &Outbound,
        stream_id: &str,
        records: &[Record],
    ) -> Result<Vec<(usize, Failure)>, Failure> {
        let mut body = Vec::new();
        let mut sent = Vec::new();
        let mut failed = Vec::new();
        for (index, record) in records.iter().enumerate() {
            match document(&record.data) {
                Ok(document) => {
                    body.extend(payload::encode(&Action { create: self.target(stream_id, record) }).bytes());
                    body.push(b'\n');
                    // In valid JSON a line break is whitespace. In a bulk request it would start another action.
                    body.extend(document.iter().map(|&byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { byte }));
                    body.push(b'\n');
                    sent.push(index);
                }
                Err(why) => failed.push((index, Failure::permanent("OS.MalformedData", why))),
            }
        }

        if sent.is_empty() {
            return Ok(failed);
        }

        let items = self.bulk(outbound, body).await?;
        if items.len() != sent.len() {
            let message = format!("the response has {} items for {} documents", items.len(), sent.len());
            return Err(Failure::new("OS.InvalidResponse", message));
        }

        for (index, Item { status, error }) in sent.into_iter().zip(items) {
            match status {
                // A conflict means that an earlier attempt stored the document.
                200..300 | 409 => {}
                400 if !concerns_index(&error) => failed.push((index, Failure::permanent(status.to_string(), error))),
                _ => failed.push((index, Failure::new(status.to_string(), error))),
            }
        }

        Ok(failed)
    }

    async fn bulk(&self, outbound: &Outbound, body: Vec<u8>) -> Result<Vec<Item>, Failure> {
        let (url, trust) = self.url(&outbound.settings).map_err(|why| Failure::new("OS.NotConfigured", why))?;
        let post = Request {
            service: "OS",
            url: join(url, "/_bulk"),
            trust,
            headers: headers(&[("content-type", "application/x-ndjson")]).map_err(Failure::internal)?,
            body: body.into(),
            timeout: TIMEOUT,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };

        let response = outbound.post(post).await?;
        match serde_json::from_slice::<BulkResponse>(&response.body) {
            Ok(bulk) if response.status == StatusCode::OK => {
                Ok(bulk.items.into_iter().flat_map(BTreeMap::into_values).collect())
            }
            _ if response.status == StatusCode::PAYLOAD_TOO_LARGE => Err(Failure::permanent(
                TOO_LARGE,
                "the cluster refuses the document's size; raise http.max_content_length",
            )),
            _ => Err(Failure::new("OS.ServiceException", format!("the cluster returned {}", response.summary()))),
        }
    }
}

fn is_too_large(failure: &Failure) -> bool {
    failure.code == TOO_LARGE.into() || failure.code == RESPONSE_TOO_LARGE.into()
}

/// Whether an error with status 400 is about a state of the index that an operator can change, and not about the document.
fn concerns_index(error: &Value) -> bool {
    let reason = error["reason"].as_str().unwrap_or_default();
    match error["type"].as_str() {
        Some("index_closed_exception" | "validation_exception") => true,
        Some("illegal_argument_exception") => {
            ["no write index", "Validation Failed"].iter().any(|it| reason.starts_with(it))
        }
        _ => false,
    }
}

fn document(data: &[u8]) -> Result<&[u8], String> {
    let mut documents = json::documents(data);
    match (documents.next().transpose()?, documents.next()) {
        (Some(document), None) if document.starts_with(b"{") => Ok(document),
        _ => Err("a record must be exactly one JSON object".to_owned()),
    }
}
