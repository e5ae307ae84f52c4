//! The node's OpenTelemetry resource, and the standard `OTEL_*` environment variables.

use std::time::{Duration, SystemTime};

use percent_encoding::percent_decode_str;

/// The default `service.name`.
const SERVICE: &str = "millrace";
const METRICS_INTERVAL: Duration = Duration::from_secs(60);

/// How a node identifies itself to a collector.
#[derive(Debug, Clone)]
pub struct Identity {
    /// Resource attributes.
    pub attributes: Vec<(String, String)>,
    /// Headers for each export request. They may hold secrets, so never log them.
    pub headers: Vec<(String, String)>,
    pub metrics_interval: Duration,
    /// The start time of cumulative metrics.
    pub started: SystemTime,
}

impl Identity {
    /// Builds the identity from the ids and the environment.
    pub fn of(node_id: i32, cluster_id: &str) -> Identity {
        Identity::read(node_id, cluster_id, |name| std::env::var(name).ok())
    }

    fn read(node_id: i32, cluster_id: &str, variable: impl Fn(&str) -> Option<String>) -> Identity {
        let mut attributes = vec![
            ("service.name".to_owned(), SERVICE.to_owned()),
            ("service.version".to_owned(), env!("CARGO_PKG_VERSION").to_owned()),
            ("service.instance.id".to_owned(), format!("{node_id}@{cluster_id}")),
        ];
        let pairs = |name: &str| pairs(&variable(name).unwrap_or_default());
        let name = variable("OTEL_SERVICE_NAME").filter(|name| !name.is_empty());
        let named = pairs("OTEL_RESOURCE_ATTRIBUTES").into_iter().chain(name.map(|name| ("service.name".into(), name)));
        for (key, value) in named {
            attributes.retain(|(known, _)| *known != key);
            attributes.push((key, value));
        }

        let every = variable("OTEL_METRIC_EXPORT_INTERVAL").and_then(|ms| ms.trim().parse().ok());
        Identity {
            attributes,
            headers: pairs("OTEL_EXPORTER_OTLP_HEADERS"),
            metrics_interval: every.filter(|ms| *ms > 0).map_or(METRICS_INTERVAL, Duration::from_millis),
            started: SystemTime::now(),
        }
    }
}

/// Parses `name=value,…` with percent-encoding (`%20`).
fn pairs(text: &str) -> Vec<(String, String)> {
    let decode = |text: &str| percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (decode(name), decode(value))).filter(|(name, _)| !name.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_variables_override_the_defaults() {
        let variables = [
            ("OTEL_SERVICE_NAME", "events"),
            ("OTEL_RESOURCE_ATTRIBUTES", "service.name=other, deployment.environment.name=test%20bed,odd"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "api-key=a=b"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "500"),
        ];
        let variable = |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, v)| (*v).to_owned());
        let identity = Identity::read(3, "c", variable);
        let of = |name: &str| identity.attributes.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        assert_eq!((of("service.name"), of("service.instance.id")), (Some("events"), Some("3@c")));
        assert_eq!((of("deployment.environment.name"), identity.attributes.len()), (Some("test bed"), 4));
        assert_eq!(identity.headers, [("api-key".to_owned(), "a=b".to_owned())]);
        assert_eq!(identity.metrics_interval, Duration::from_millis(500));
        assert_eq!(Identity::read(3, "c", |_| None).metrics_interval, METRICS_INTERVAL);
    }
}
