//! Export to an OpenTelemetry collector that works, is absent or never responds.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};

use millrace_tests::harness::{Broker, Peer, Spec, free_port, metrics, proc};
use millrace_tests::raw::Conn;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_server::{
    MetricsService, MetricsServiceServer,
};
use opentelemetry_proto::tonic::collector::metrics::v1::{ExportMetricsServiceRequest, ExportMetricsServiceResponse};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use opentelemetry_proto::tonic::metrics::v1::{Metric, metric::Data, number_data_point};
use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::runtime::Runtime;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::{TIMEOUT, produce, set, start};

/// Logged when the collector is unreachable.
const UNREACHABLE: &str = "dropping metrics and traces";

#[derive(Clone, Default)]
struct Received {
    spans: Arc<Mutex<Vec<Span>>>,
    metrics: Arc<Mutex<Vec<Metric>>>,
    /// Resource attributes, and the header `api-key`.
    senders: Arc<Mutex<BTreeSet<(String, String)>>>,
}

impl Received {
    fn sender<T>(&self, request: &Request<T>, attributes: Option<&Vec<KeyValue>>) {
        let key = request.metadata().get("api-key").map(|key| key.to_str().unwrap().to_owned());
        let mut senders = self.senders.lock().unwrap();
        senders.extend(key.map(|key| ("api-key".to_owned(), key)));
        senders.extend(attributes.into_iter().flatten().map(|a| (a.key.clone(), text_of(a))));
    }

    fn value(&self, name: &str) -> Option<f64> {
        let metrics = self.metrics.lock().unwrap();
        let newest = metrics.iter().rev().find(|metric| metric.name == name)?;
        let points = match newest.data.as_ref()? {
            Data::Sum(sum) => &sum.data_points,
            Data::Gauge(gauge) => &gauge.data_points,
            _ => return None,
        };
        match points.first()?.value? {
            number_data_point::Value::AsDouble(value) => Some(value),
            number_data_point::Value::AsInt(value) => Some(value as f64),
        }
    }
}

fn text_of(attribute: &KeyValue) -> String {
    match attribute.value.as_ref().and_then(|value| value.value.clone()) {
        Some(Value::StringValue(text)) => text,
        other => format!("{other:?}"),
    }
}

fn number_of(span: &Span, name: &str) -> i64 {
    let attribute = span.attributes.iter().find(|attribute| attribute.key == name).unwrap();
    match attribute.value.as_ref().unwrap().value {
        Some(Value::IntValue(number)) => number,
        ref other => panic!("{name}: {other:?}"),
    }
}

#[tonic::async_trait]
impl TraceService for Received {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let resource = request.get_ref().resource_spans[0].resource.as_ref();
        self.sender(&request, resource.map(|resource| &resource.attributes));
        let scopes = request.into_inner().resource_spans.into_iter().flat_map(|of| of.scope_spans);
        self.spans.lock().unwrap().extend(scopes.flat_map(|scope| scope.spans));
        Ok(Response::new(Default::default()))
    }
}

#[tonic::async_trait]
impl MetricsService for Received {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        let resource = request.get_ref().resource_metrics[0].resource.as_ref();
        self.sender(&request, resource.map(|resource| &resource.attributes));
        let scopes = request.into_inner().resource_metrics.into_iter().flat_map(|of| of.scope_metrics);
        self.metrics.lock().unwrap().extend(scopes.flat_map(|scope| scope.metrics));
        Ok(Response::new(Default::default()))
    }
}

/// Runs a collector on `port` until the runtime is dropped.
fn collect(port: u16) -> (Received, Runtime) {
    let (received, runtime) = (Received::default(), Runtime::new().unwrap());
    let server = Server::builder()
        .add_service(TraceServiceServer::new(received.clone()))
        .add_service(MetricsServiceServer::new(received.clone()))
        .serve(SocketAddr::from(([127, 0, 0, 1], port)));
    runtime.spawn(async { server.await.unwrap() });
    (received, runtime)
}

/// A broker that exports all metrics and traces to `port` several times a second.
fn sending(port: u16) -> Spec {
    let mut spec = Spec::new(Peer::Millrace).unwrap();
    for (name, value) in [
        ("OTEL_METRIC_EXPORT_INTERVAL", "200"),
        ("OTEL_SERVICE_NAME", "events"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "api-key=a%20secret"),
    ] {
        spec.env.push((name.to_owned(), value.to_owned()));
    }
    spec.set("otlp.endpoint", &format!("http://127.0.0.1:{port}")).set("otlp.traces.ratio", "1")
}

#[test]
fn a_collector_gets_every_series_and_a_span_for_each_request() {
    const REQUESTS: usize = 20;
    let [port, http] = [0; 2].map(|_| free_port().unwrap());
    let (received, _runtime) = collect(port);
    let broker = Broker::start(&sending(port).set("http.listeners", &format!("127.0.0.1:{http}"))).unwrap();
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    (0..REQUESTS).for_each(|_| produce(&mut conn, "t", 0, 10, 0));

    let produced = || -> Vec<Span> {
        received.spans.lock().unwrap().iter().filter(|span| span.name == "Produce").cloned().collect()
    };
    proc::wait_for("spans", TIMEOUT, || Ok((produced().len() >= REQUESTS).then_some(()))).unwrap();
    let spans = produced();
    assert_eq!(spans.len(), REQUESTS);
    for span in &spans {
        let phases = ["queue", "local", "remote", "response"].map(|phase| format!("millrace.{phase}_us"));
        let sum: i64 = phases.iter().map(|phase| number_of(span, phase)).sum();
        let whole = span.end_time_unix_nano - span.start_time_unix_nano;
        assert_eq!((sum * 1000, span.parent_span_id.len()), (i64::try_from(whole).unwrap(), 0));
        assert!(number_of(span, "client.port") > 0);
    }
    assert_eq!(spans.iter().map(|span| span.trace_id.clone()).collect::<BTreeSet<_>>().len(), REQUESTS);

    let records =
        || Ok((received.value("millrace_produced_records_total") == Some(10.0 * REQUESTS as f64)).then_some(()));
    proc::wait_for("metrics", TIMEOUT, records).unwrap();
    let page = metrics(http).unwrap();
    let sent: BTreeSet<String> = received.metrics.lock().unwrap().iter().map(|metric| metric.name.clone()).collect();
    let series = page.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split(' ').next());
    let missing: Vec<&str> = series.filter(|name| !sent.contains(*name)).collect();
    assert!(missing.is_empty() && sent.len() > 50, "not sent: {missing:?}");

    let senders = received.senders.lock().unwrap().clone();
    let has = |key: &str, value: &str| senders.contains(&(key.to_owned(), value.to_owned()));
    assert!(has("service.name", "events") && has("api-key", "a secret"), "{senders:?}");
    assert!(!broker.log_text().contains("a secret"));
    broker.stop().unwrap();
}

#[test]
fn an_absent_collector_is_logged_once_and_used_when_it_appears() {
    const REQUESTS: usize = 5_000;
    let port = free_port().unwrap();
    let broker = Broker::start(&sending(port).expect_log(UNREACHABLE)).unwrap();
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    (0..REQUESTS).for_each(|_| produce(&mut conn, "t", 0, 1, 0));
    proc::wait_for("the warning", TIMEOUT, || Ok(broker.log_text().contains(UNREACHABLE).then_some(()))).unwrap();
    let (received, _runtime) = collect(port);
    let came = || Ok((received.value("millrace_produced_records_total") == Some(REQUESTS as f64)).then_some(()));
    proc::wait_for("metrics", TIMEOUT, came).unwrap();
    let back = || Ok(broker.log_text().contains("has recovered").then_some(()));
    proc::wait_for("the recovery message", TIMEOUT, back).unwrap();
    assert_eq!(broker.log_text().matches(UNREACHABLE).count(), 1, "{}", broker.log_text());
    broker.stop().unwrap();
}

#[test]
fn an_unresponsive_collector_blocks_nothing() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let spec = sending(silent.local_addr().unwrap().port()).expect_log(UNREACHABLE);
    let broker = Broker::start(&spec).unwrap();
    let _connection = silent.accept().unwrap();
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    (0..5_000).for_each(|_| produce(&mut conn, "t", 0, 1, 0));
    broker.stop().unwrap();
}

#[test]
fn export_can_be_enabled_at_runtime() {
    let port = free_port().unwrap();
    let (received, _runtime) = collect(port);
    let (broker, http) = start(&[]);
    let change = format!("otlp.endpoint=http://127.0.0.1:{port},otlp.traces.ratio=1");
    set(&broker, http, &change, |_| received.value("millrace_partitions").is_some());
    let mut conn = Conn::open(broker.port()).unwrap();
    let traced = || {
        conn.broker_count()?;
        Ok(received.spans.lock().unwrap().iter().any(|span| span.name == "Metadata").then_some(()))
    };
    proc::wait_for("a span", TIMEOUT, traced).unwrap();
    broker.stop().unwrap();
}
