//! Values of `metrics.level` and `metrics.names`.

/// `metrics.level`: Amazon MSK's monitoring levels. Each includes the previous ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Cluster and broker metrics, bytes per topic, and consumer lag.
    #[default]
    Default,
    /// Request phase timings, and storage and network metrics.
    PerBroker,
    /// All per-topic metrics.
    PerTopicPerBroker,
    /// Per-partition metrics.
    PerTopicPerPartition,
}

impl Level {
    pub fn parse(name: &str) -> Option<Level> {
        [Level::Default, Level::PerBroker, Level::PerTopicPerBroker, Level::PerTopicPerPartition]
            .into_iter()
            .find(|level| level.name() == name)
    }

    /// The value in `metrics.level`.
    pub fn name(self) -> &'static str {
        match self {
            Level::Default => "DEFAULT",
            Level::PerBroker => "PER_BROKER",
            Level::PerTopicPerBroker => "PER_TOPIC_PER_BROKER",
            Level::PerTopicPerPartition => "PER_TOPIC_PER_PARTITION",
        }
    }
}

/// `metrics.names`: the naming schemes to export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Names {
    /// Millrace's names.
    pub millrace: bool,
    /// The names that the JMX exporter's usual rules give Kafka's MBeans.
    pub jmx: bool,
    /// The names of Amazon MSK's open monitoring, which is the JMX exporter without rules.
    pub msk: bool,
}

impl Names {
    /// Whether a Kafka-compatible naming scheme is enabled.
    pub fn has_kafka_names(self) -> bool {
        self.jmx || self.msk
    }
}
