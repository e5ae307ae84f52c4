//! Metrics and traces for OpenTelemetry, while `otlp.endpoint` names a collector.
//!
//! ```text
//! requests ─one of some─▶ queue ─every second─▶ spans  ┐
//! metrics ──────────────────────every minute─▶ points ┴─gRPC─▶ collector
//! ```
//! Nobody waits for the collector: the queue has a bound, and what it does not take is lost. Series are those of
//! `/metrics`: what is counted already is not counted again.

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

use crate::metrics::Scrapes;
use collector::Collector;
#[doc(hidden)]
pub use millrace_core::metrics::Tracer;
pub use resource::Identity;

/// How often traces are sent.
const TRACES_EVERY: Duration = Duration::from_secs(1);

/// What one node sends.
pub struct Export {
    /// Who the node is.
    pub identity: Identity,
    pub config: Arc<LiveConfig>,
    pub scrapes: Scrapes,
    pub tracer: Arc<Tracer>,
}

impl Export {
    /// Sends for as long as there is an address to send to. Ends with the settings.
    pub async fn run(self) {
        let mut settings = self.config.subscribe();
        loop {
            let wanted = settings.borrow_and_update().telemetry.clone();
            let goes_on = tokio::select! {
                () = self.feed(&wanted) => false,
                goes_on = change(&mut settings, &wanted) => goes_on,
            };
            self.tracer.choose(0.0);
            if !goes_on {
                return;
            }
        }
    }

    async fn feed(&self, wanted: &TelemetryConfig) {
        let Some(endpoint) = &wanted.endpoint else { return std::future::pending().await };
        let mut collector = match Collector::at(endpoint, &self.identity) {
            Ok(collector) => collector,
            Err(why) => {
                tracing::warn!("no metrics and traces are sent to {endpoint}: {why}; correct otlp.endpoint");
                return std::future::pending().await;
            }
        };
        tracing::info!(%endpoint, "metrics and traces are sent");
        self.tracer.choose(wanted.traced);
        let [mut traces, mut metrics] = [TRACES_EVERY, self.identity.metrics_every].map(interval);
        // What was missed is not made up for.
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
        let began = self.identity.began;
        let messages = self.scrapes.take(move |scraper| data_points::messages(scraper.families(), nanos(began))).await;
        // A node that starts or stops has nothing to tell.
        for metrics in messages.unwrap_or_default() {
            collector.send_metrics(metrics).await;
        }
    }
}

/// Returns when the settings are others than these; false if there will be none.
async fn change(settings: &mut watch::Receiver<Arc<BrokerConfig>>, wanted: &TelemetryConfig) -> bool {
    settings.wait_for(|settings| settings.telemetry != *wanted).await.is_ok()
}

/// Since 1970.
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
