//! Values of `metrics.level` and `metrics.names`.

/// `metrics.level`: the levels of Amazon MSK, each with all of those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The cluster, this broker, bytes by topic, and lag of groups.
    #[default]
    Default,
    /// Where the time of requests goes, and what storage and network do.
    PerBroker,
    /// Everything that is counted by topic.
    PerTopicPerBroker,
    /// Single partitions.
    PerTopicPerPartition,
}

impl Level {
    /// By the name that `metrics.level` has for it.
    pub fn parse(name: &str) -> Option<Level> {
        [Level::Default, Level::PerBroker, Level::PerTopicPerBroker, Level::PerTopicPerPartition]
            .into_iter()
            .find(|level| level.name() == name)
    }

    /// As `metrics.level` has it.
    pub fn name(self) -> &'static str {
        match self {
            Level::Default => "DEFAULT",
            Level::PerBroker => "PER_BROKER",
            Level::PerTopicPerBroker => "PER_TOPIC_PER_BROKER",
            Level::PerTopicPerPartition => "PER_TOPIC_PER_PARTITION",
        }
    }
}

/// `metrics.names`: under which names series are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Names {
    /// Those of this room.
    pub own: bool,
    /// Those that the usual rules of the JMX exporter make of Kafka's beans.
    pub jmx: bool,
    /// Those of Amazon MSK's open monitoring: the JMX exporter without rules.
    pub msk: bool,
}

impl Names {
    /// Whether anybody asks for what only Kafka has a name for.
    pub fn has_foreign(self) -> bool {
        self.jmx || self.msk
    }
}
