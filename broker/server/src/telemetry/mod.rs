//! Exports metrics and traces to the OpenTelemetry collector at `otlp.endpoint`.
//!
//! ```text
//! requests ───sampled───▶ queue ─every second─▶ spans  ┐
//! metrics ──────────────────────every minute─▶ points ┴─gRPC─▶ collector
//! ```
//! Requests never wait for the collector: the queue is bounded and drops what does not fit. The series are those of
//! `/metrics`, so nothing is counted twice.

mod collector;
mod data_points;
mod resource;
mod spans;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use millrace_config::{BrokerConfig, LiveConfig, TelemetryConfig};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

#[doc(hidden)]
pub use crate::compat::in_telemetry::*;
use crate::metrics::Scrapes;
use collector::Collector;
pub use resource::Identity;

const TRACE_INTERVAL: Duration = Duration::from_secs(1);

/// A node's OTLP exporter.
#[derive(Clone)]
pub struct Export {
    pub identity: Identity,
    pub config: Arc<LiveConfig>,
    pub scrapes: Scrapes,
    pub tracer: Arc<Tracer>,
}

impl Export {
    /// Exports while an endpoint is configured. Returns when the configuration channel closes.
    pub async fn run(self) {
        let mut settings = self.config.subscribe();
        loop {
            let config = settings.borrow_and_update().telemetry.clone();
            let keep_running = tokio::select! {
                () = self.export(&config) => false,
                keep_running = config_changed(&mut settings, &config) => keep_running,
            };
            self.tracer.set_sample_ratio(0.0);
            if !keep_running {
                return;
            }
        }
    }

    async fn export(&self, config: &TelemetryConfig) {
        let Some(endpoint) = &config.endpoint else { return std::future::pending().await };
        let mut collector = match Collector::new(endpoint, &self.identity) {
            Ok(collector) => collector,
            Err(why) => {
                tracing::warn!("cannot export metrics and traces to {endpoint}: {why}; correct otlp.endpoint");
                return std::future::pending().await;
            }
        };

        tracing::info!(%endpoint, "exporting metrics and traces");
        self.tracer.set_sample_ratio(config.trace_ratio);
        let mut traces = interval(TRACE_INTERVAL);
        let mut metrics = interval(self.identity.metrics_interval);
        // Do not catch up on missed ticks.
        traces.set_missed_tick_behavior(MissedTickBehavior::Delay);
        metrics.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = traces.tick() => collector.send_spans(self.tracer.take()).await,
                _ = metrics.tick() => self.send_metrics(&mut collector).await,
            }
        }
    }

    async fn send_metrics(&self, collector: &mut Collector) {
        let started = self.identity.started;
        let messages = self.scrapes.run(move |scraper| data_points::messages(scraper.families(), nanos(started))).await;
        // There are no metrics during startup and shutdown.
        for metrics in messages.unwrap_or_default() {
            collector.send_metrics(metrics).await;
        }
    }
}

/// Waits for the telemetry configuration to change. Returns false if the channel closes.
async fn config_changed(settings: &mut watch::Receiver<Arc<BrokerConfig>>, config: &TelemetryConfig) -> bool {
    settings.wait_for(|settings| settings.telemetry != *config).await.is_ok()
}

/// Nanoseconds since the Unix epoch.
fn nanos(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}
