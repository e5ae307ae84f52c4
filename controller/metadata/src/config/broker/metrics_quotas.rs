//! Metrics, quotas and plug-ins (`MetricConfigs.java`, `QuotaConfig.java`).

use super::shared;
use crate::config::def::Kind::{Class, Int, List, Long, String};
use crate::config::def::{Check, ConfigDef};

const NO_PLUGINS: &str = "classes cannot be loaded into this broker; remove the setting";

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    shared("alter.config.policy.class.name", Class, "", Check::Any,
        "Policy class that validates configuration changes.").null().low().only(&[""], NO_PLUGINS),
    shared("alter.log.dirs.replication.quota.window.num", Int, "11", Check::AtLeast(1),
        "Number of samples kept for the throttle on moves between log directories.").low().unused(),
    shared("alter.log.dirs.replication.quota.window.size.seconds", Int, "1", Check::AtLeast(1),
        "Length of a sample for the throttle on moves between log directories.").low().unused(),
    shared("client.quota.callback.class", Class, "", Check::Any,
        "Class that computes client quotas.").null().low().only(&[""], NO_PLUGINS),
    shared("config.providers", List, "", Check::Distinct(true),
        "Names of configuration providers that replace variables in values.").low().cluster_wide().only(&[""], NO_PLUGINS),
    shared("controller.quota.window.num", Int, "11", Check::AtLeast(1),
        "Number of samples kept for the controller mutation quota.").low(),
    shared("controller.quota.window.size.seconds", Int, "1", Check::AtLeast(1),
        "Length of a sample for the controller mutation quota.").low(),
    shared("create.topic.policy.class.name", Class, "", Check::Any,
        "Policy class that validates new topics.").null().low().only(&[""], NO_PLUGINS),
    shared("kafka.metrics.polling.interval.secs", Int, "10", Check::AtLeast(1),
        "How often Yammer metrics are polled.").low().unused(),
    shared("kafka.metrics.reporters", List, "", Check::Distinct(true),
        "Reporter classes for Yammer metrics.").low().unused(),
    shared("metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter", Check::Distinct(true),
        "Metrics reporter classes. Millrace serves metrics over HTTP.").low().cluster_wide().unused(),
    shared("metrics.num.samples", Int, "2", Check::AtLeast(1),
        "Number of samples kept for a metric.").low().unused(),
    shared("metrics.recording.level", String, "INFO", Check::Any,
        "Recording level of metrics.").low().unused(),
    shared("metrics.sample.window.ms", Long, "30000", Check::AtLeast(1),
        "Length of a sample of a metric.").low().unused(),
    shared("quota.window.num", Int, "11", Check::AtLeast(1),
        "Number of samples kept for client quotas.").low(),
    shared("quota.window.size.seconds", Int, "1", Check::AtLeast(1),
        "Length of a sample for client quotas.").low(),
    shared("replication.quota.window.num", Int, "11", Check::AtLeast(1),
        "Number of samples kept for the replication throttle.").low().unused(),
    shared("replication.quota.window.size.seconds", Int, "1", Check::AtLeast(1),
        "Length of a sample for the replication throttle.").low().unused(),
];
