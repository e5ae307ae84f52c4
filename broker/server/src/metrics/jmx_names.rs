//! Aliases for existing dashboards: the names that the JMX exporter derives from Kafka's MBeans with its usual rules
//! (`kafka_server_replicamanager_leadercount`), and without rules, as in Amazon MSK's open monitoring
//! (`kafka_server_ReplicaManager_Value{name="LeaderCount"}`).

use std::collections::BTreeMap;

use millrace_config::Names;
use prometheus::proto::{LabelPair, Metric, MetricFamily, MetricType};

use super::history::{Change, History};
use super::series::{Bean, Budget, Kind, Series, family, label, set_value};

/// MBeans of Kafka's newer kind, with named attributes.
pub const SOCKETS: &str = "socket_server_metrics";
pub const RAFT: &str = "raft_metrics";
/// Not an MBean: marks a metric of `kafka_exporter`, whose name is used as is.
pub const EXPORTER: &str = "kafka_exporter";
const HANDLERS: &str = "KafkaRequestHandlerPool";
const STATE: &str = "state";
/// Kafka measures times in milliseconds.
const MS: f64 = 1000.0;
/// The quantiles of Kafka's histograms: value, label under the rules, and MBean attribute.
const QUANTILES: [(f64, &str, &str); 6] = [
    (0.5, "0.50", "50thPercentile"),
    (0.75, "0.75", "75thPercentile"),
    (0.95, "0.95", "95thPercentile"),
    (0.98, "0.98", "98thPercentile"),
    (0.99, "0.99", "99thPercentile"),
    (0.999, "0.999", "999thPercentile"),
];

/// Collects the aliases of series.
pub struct Aliases<'a> {
    names: Names,
    history: &'a mut History,
    families: BTreeMap<String, MetricFamily>,
}

impl<'a> Aliases<'a> {
    pub fn new(names: Names, history: &'a mut History) -> Aliases<'a> {
        Aliases { names, history, families: BTreeMap::new() }
    }

    /// Adds a series' samples under its Kafka names, if it has any.
    pub fn add(&mut self, series: &Series, metrics: &[Metric], budget: &mut Budget) {
        if series.bean.is_none() || !self.names.has_kafka_names() {
            return;
        }

        for metric in metrics {
            let change = match series.kind {
                Kind::Gauge => Change::default(),
                Kind::Counter => self.history.counter(series.name, metric),
                Kind::Histogram => self.history.histogram(series.name, metric),
            };

            for bean in series.bean.into_iter().chain(series.also) {
                if self.names.jmx {
                    self.add_jmx(series, bean, metric, &change, budget);
                }
                if self.names.msk {
                    self.add_msk(series, bean, metric, &change, budget);
                }
            }
        }
    }

    pub fn into_families(self) -> impl Iterator<Item = MetricFamily> {
        self.families.into_values()
    }

    fn add_jmx(&mut self, series: &Series, bean: Bean, metric: &Metric, change: &Change, budget: &mut Budget) {
        let mut put = |name: String, kind, labels, value| {
            if budget.take(1) {
                self.put(name, kind, labels, value);
            }
        };
        if let Some(name) = of_kafka_exporter(bean) {
            return put(name.to_owned(), MetricType::GAUGE, labels(metric, "consumergroup"), value(metric));
        }

        let domain = bean.domain.replace('.', "_");
        // The rules spell this type without the underscore.
        let kind = if bean.kind == RAFT { "raftmetrics" } else { bean.kind };
        let name = |name: &str| format!("{domain}_{kind}_{name}").to_lowercase().replace('-', "_");
        let own = || labels(metric, "groupId");

        match series.kind {
            Kind::Gauge => {
                put(name(&bean_name(bean, metric)), MetricType::GAUGE, own(), value(metric));
                // Dashboards exist for two rule sets: the exporter's examples and Confluent's.
                if let Some(of) = bean.name.strip_suffix("Percent") {
                    put(name(&format!("{of}_percent")), MetricType::GAUGE, own(), value(metric));
                }

                match bean.kind {
                    HANDLERS => {
                        let rate = name(&format!("{}_OneMinuteRate", bean.name));
                        put(rate, MetricType::GAUGE, own(), value(metric));
                    }
                    SOCKETS => {
                        let bean_name = format!("{domain}_socketservermetrics_{}", bean.name);
                        put(bean_name, MetricType::GAUGE, own(), value(metric));
                    }
                    _ => {}
                }
            }
            Kind::Counter => {
                let count = metric.get_counter().get_value();
                let bean_name = format!("{}_total", bean.name.trim_end_matches("PerSec"));
                put(name(&bean_name), MetricType::COUNTER, own(), count);
                // Typed as a gauge, because OpenMetrics counters must end with `_total`.
                put(name(bean.name), MetricType::GAUGE, own(), count);
            }
            Kind::Histogram => {
                for (quantile, written, _) in QUANTILES {
                    let labels = own().into_iter().chain([label("quantile", written)]).collect();
                    put(name(bean.name), MetricType::GAUGE, labels, change.quantile(quantile) * MS);
                }
                let count = metric.get_histogram().get_sample_count() as f64;
                put(name(&format!("{}_count", bean.name)), MetricType::GAUGE, own(), count);
            }
        }
    }

    fn add_msk(&mut self, series: &Series, bean: Bean, metric: &Metric, change: &Change, budget: &mut Budget) {
        let prefix = format!("{}_{}", bean.domain.replace('.', "_"), bean.kind);
        if bean.kind == EXPORTER {
            return;
        }

        if matches!(bean.kind, SOCKETS | RAFT) {
            // Socket metrics have the same name in both schemes; emit them once.
            if (bean.kind == RAFT || !self.names.jmx) && budget.take(1) {
                self.put(format!("{prefix}_{}", bean.name), MetricType::GAUGE, labels(metric, "group"), value(metric));
            }
            return;
        }

        let named = || [label("name", &bean_name(bean, metric))].into_iter().chain(labels(metric, "groupId")).collect();
        let mut put = |attribute: &str, value: f64| {
            if budget.take(1) {
                self.put(format!("{prefix}_{attribute}"), MetricType::GAUGE, named(), value);
            }
        };

        match series.kind {
            // Kafka exposes this one as a meter.
            Kind::Gauge if bean.kind == HANDLERS => put("OneMinuteRate", value(metric)),
            Kind::Gauge => put("Value", value(metric)),
            Kind::Counter => {
                put("Count", metric.get_counter().get_value());
                put("OneMinuteRate", change.per_second());
            }
            Kind::Histogram => {
                put("Count", metric.get_histogram().get_sample_count() as f64);
                put("Mean", change.mean() * MS);
                for (quantile, _, attribute) in QUANTILES {
                    put(attribute, change.quantile(quantile) * MS);
                }
            }
        }
    }

    fn put(&mut self, name: String, kind: MetricType, labels: Vec<LabelPair>, value: f64) {
        let mut metric = Metric::from_label(labels);
        set_value(&mut metric, kind, value);
        let family = self
            .families
            .entry(name)
            .or_insert_with_key(|name| family(name, "Alias of a Kafka metric.", kind, Vec::new()));
        family.mut_metric().push(metric);
    }
}

/// Kafka has no consumer lag metric; dashboards use the names of `kafka_exporter`.
fn of_kafka_exporter(bean: Bean) -> Option<&'static str> {
    match (bean.kind, bean.name) {
        ("ConsumerLagMetrics", "OffsetLag") => Some("kafka_consumergroup_lag"),
        ("ConsumerLagMetrics", "SumOffsetLag") => Some("kafka_consumergroup_lag_sum"),
        (EXPORTER, name) => Some(name),
        _ => None,
    }
}

/// Kafka has one MBean per state instead of a `state` label.
fn bean_name(bean: Bean, metric: &Metric) -> String {
    let state = metric.get_label().iter().find(|pair| pair.name() == STATE);
    format!("{}{}", bean.name, state.map_or("", LabelPair::value))
}

fn value(metric: &Metric) -> f64 {
    metric.get_gauge().get_value()
}

/// A sample's labels, with `group` renamed and without `state`, which [`bean_name`] puts in the name.
fn labels(metric: &Metric, group: &str) -> Vec<LabelPair> {
    let rename = |pair: &LabelPair| match pair.name() {
        "group" => label(group, pair.value()),
        _ => pair.clone(),
    };
    metric.get_label().iter().filter(|pair| pair.name() != STATE).map(rename).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::exposition::Page;
    use millrace_config::Level;
    use millrace_config::MetricsConfig;
    use millrace_core::metrics::HistogramSnapshot;

    const LEADERS: Series =
        Series::gauge("millrace_leader_partitions", "Led.").bean("kafka.server", "ReplicaManager", "LeaderCount");
    const BYTES: Series = Series::counter("millrace_topic_received_bytes_total", "Bytes.").bean(
        "kafka.server",
        "BrokerTopicMetrics",
        "BytesInPerSec",
    );
    const TIME: Series = Series::histogram("millrace_request_total_seconds", "Time.").bean(
        "kafka.network",
        "RequestMetrics",
        "TotalTimeMs",
    );
    const STATES: Series = Series::gauge("millrace_groups_by_state", "Groups.").bean(
        "kafka.coordinator.group",
        "GroupMetadataManager",
        "NumGroups",
    );
    const PARTITIONS: Series = Series::foreign("kafka", EXPORTER, "kafka_topic_partitions");
    const IDLE: Series = Series::foreign("kafka.server", "KafkaRequestHandlerPool", "RequestHandlerAvgIdlePercent");
    const LAG: Series =
        Series::gauge("millrace_group_lag", "Lag.").bean("kafka.consumer.group", "ConsumerLagMetrics", "SumOffsetLag");

    fn page(names: Names) -> String {
        let config = MetricsConfig { level: Level::Default, names, excluded: Vec::new(), max_series: 100 };
        let mut history = History::default();
        let mut page = Page::new(&config, Aliases::new(names, &mut history));
        page.one(&LEADERS, 7u64);
        page.many(&BYTES, |out| out.put(&[("topic", "t")], 50u64));
        let spread = HistogramSnapshot { buckets: vec![(0.001, 0), (0.002, 100)], above: 0, sum: 0.15 };
        page.many(&TIME, |out| out.spread(&[("request", "Produce")], &spread));
        page.many(&LAG, |out| out.put(&[("group", "g"), ("topic", "t")], 4u64));
        page.many(&STATES, |out| out.put(&[("state", "Stable")], 2u64));
        page.many(&PARTITIONS, |out| out.put(&[("topic", "t")], 3u64));
        page.one(&IDLE, 0.5);
        page.text(false)
    }

    #[track_caller]
    fn has(text: &str, line: &str) {
        assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
    }

    #[test]
    fn jmx_exporter_names() {
        let text = page(Names { millrace: false, jmx: true, msk: false });
        has(&text, "kafka_server_replicamanager_leadercount 7");
        has(&text, "# TYPE kafka_server_brokertopicmetrics_bytesin_total counter");
        has(&text, "kafka_server_brokertopicmetrics_bytesin_total{topic=\"t\"} 50");
        has(&text, "kafka_server_brokertopicmetrics_bytesinpersec{topic=\"t\"} 50");
        has(&text, "kafka_network_requestmetrics_totaltimems{request=\"Produce\",quantile=\"0.50\"} 1.5");
        has(&text, "kafka_network_requestmetrics_totaltimems_count{request=\"Produce\"} 100");
        has(&text, "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"} 4");
        has(&text, "kafka_coordinator_group_groupmetadatamanager_numgroupsstable 2");
        has(&text, "kafka_topic_partitions{topic=\"t\"} 3");
        has(&text, "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent 0.5");
        has(&text, "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent 0.5");
        has(&text, "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate 0.5");
        assert!(!text.contains("millrace"), "{text}");
    }

    #[test]
    fn msk_open_monitoring_names() {
        let text = page(Names { millrace: true, jmx: false, msk: true });
        has(&text, "kafka_server_ReplicaManager_Value{name=\"LeaderCount\"} 7");
        has(&text, "kafka_server_BrokerTopicMetrics_Count{name=\"BytesInPerSec\",topic=\"t\"} 50");
        has(&text, "kafka_network_RequestMetrics_Mean{name=\"TotalTimeMs\",request=\"Produce\"} 1.5");
        has(&text, "kafka_consumer_group_ConsumerLagMetrics_Value{name=\"SumOffsetLag\",groupId=\"g\",topic=\"t\"} 4");
        has(&text, "millrace_leader_partitions 7");
        has(&text, "kafka_coordinator_group_GroupMetadataManager_Value{name=\"NumGroupsStable\"} 2");
        assert!(!text.contains("kafka_topic_partitions"), "{text}");
    }

    #[test]
    fn alias_only_series_are_absent_under_native_names() {
        let text = page(Names { millrace: true, jmx: false, msk: false });
        assert!(
            text.contains("millrace_leader_partitions 7") && !text.contains("kafka_") && !text.contains("# HELP  ")
        );
    }
}
