//! The OTLP client. It drops data that the collector does not accept, and logs when an outage starts and ends.

use std::error::Error;
use std::time::Duration;

use millrace_core::metrics::TracedRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans};
use tonic::metadata::{Ascii, MetadataKey, MetadataMap, MetadataValue};
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tonic::{Request, Status};

use super::resource::Identity;
use super::spans::span;
use super::text;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Collector {
    endpoint: String,
    channel: Channel,
    headers: MetadataMap,
    resource: Resource,
    scope: InstrumentationScope,
    /// Whether the last export succeeded.
    healthy: bool,
}

impl Collector {
    /// Connects lazily, on the first export.
    ///
    /// # Errors
    /// The endpoint or a header is invalid.
    pub fn new(endpoint: &str, identity: &Identity) -> Result<Collector, String> {
        let mut address = Endpoint::from_shared(endpoint.to_owned()).map_err(|error| chain(&error))?;
        if endpoint.starts_with("https:") {
            let tls = ClientTlsConfig::new().with_native_roots();
            address = address.tls_config(tls).map_err(|error| chain(&error))?;
        }

        let attributes = identity.attributes.iter().map(|(key, value)| text(key, value)).collect();
        Ok(Collector {
            endpoint: endpoint.to_owned(),
            channel: address.connect_timeout(CONNECT_TIMEOUT).timeout(REQUEST_TIMEOUT).connect_lazy(),
            headers: headers(&identity.headers)?,
            resource: Resource { attributes, ..Resource::default() },
            scope: InstrumentationScope {
                name: env!("CARGO_PKG_NAME").to_owned(),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                ..InstrumentationScope::default()
            },
            healthy: true,
        })
    }

    /// Exports the sampled requests, if any.
    pub async fn send_spans(&mut self, traced: Vec<TracedRequest>) {
        if traced.is_empty() {
            return;
        }
        let spans = traced.iter().map(span).collect();
        let scope_spans = vec![ScopeSpans { scope: Some(self.scope.clone()), spans, ..ScopeSpans::default() }];
        let resource = Some(self.resource.clone());
        let resource_spans = vec![ResourceSpans { resource, scope_spans, ..ResourceSpans::default() }];
        let request = self.request(ExportTraceServiceRequest { resource_spans });
        let response = TraceServiceClient::new(self.channel.clone()).export(request).await;
        self.log_transition(response.err());
    }

    pub async fn send_metrics(&mut self, metrics: Vec<Metric>) {
        let scope_metrics = vec![ScopeMetrics { scope: Some(self.scope.clone()), metrics, ..ScopeMetrics::default() }];
        let resource = Some(self.resource.clone());
        let resource_metrics = vec![ResourceMetrics { resource, scope_metrics, ..ResourceMetrics::default() }];
        let request = self.request(ExportMetricsServiceRequest { resource_metrics });
        let response = MetricsServiceClient::new(self.channel.clone()).export(request).await;
        self.log_transition(response.err());
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        *request.metadata_mut() = self.headers.clone();
        request
    }

    fn log_transition(&mut self, failure: Option<Status>) {
        let healthy = failure.is_none();
        if healthy == self.healthy {
            return;
        }

        self.healthy = healthy;
        let endpoint = &self.endpoint;
        match failure {
            None => tracing::info!("OTLP export to {endpoint} has recovered"),
            Some(status) => {
                let describe = || format!("{:?}: {}", status.code(), status.message());
                let why = status.source().map_or_else(describe, chain);
                tracing::warn!(
                    "OTLP export to {endpoint} failed: {why}; dropping metrics and traces until it recovers; check the collector or correct otlp.endpoint"
                );
            }
        }
    }
}

/// Formats an error with its causes.
fn chain(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (**error).source());
    let mut texts: Vec<String> = causes.map(ToString::to_string).collect();
    texts.dedup();
    texts.join(": ")
}

fn headers(pairs: &[(String, String)]) -> Result<MetadataMap, String> {
    let mut headers = MetadataMap::new();
    for (name, value) in pairs {
        // The error omits the value, which may be a secret.
        let invalid = || format!("OTEL_EXPORTER_OTLP_HEADERS: {name} is not a valid header");
        let key: MetadataKey<Ascii> = name.to_ascii_lowercase().parse().map_err(|_| invalid())?;
        let value: MetadataValue<Ascii> = value.parse().map_err(|_| invalid())?;
        headers.insert(key, value);
    }
    Ok(headers)
}
