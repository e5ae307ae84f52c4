//! Group settings (`GroupConfig.java`).

use super::def::Kind::{Bool, Int, List, Long, String};
use super::def::{Check, ConfigDef, Kind};

const fn def(name: &'static str, kind: Kind, default: &'static str, check: Check, doc: &'static str) -> ConfigDef {
    ConfigDef::new(name, kind, default, check, doc).cluster_wide()
}

const fn int(name: &'static str, default: &'static str, check: Check, doc: &'static str) -> ConfigDef {
    ConfigDef::new(name, Int, default, check, doc).cluster_wide()
}

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    int("consumer.assignment.interval.ms", "1000", Check::AtLeast(0),
        "Minimum time between assignments of the group."),
    def("consumer.assignor.offload.enable", Bool, "true", Check::Any,
        "Computes the group's assignments on a background thread.").unused().hidden(),
    int("consumer.heartbeat.interval.ms", "5000", Check::AtLeast(1),
        "Heartbeat interval of the group's members."),
    int("consumer.session.timeout.ms", "45000", Check::AtLeast(1),
        "Session timeout of the group's members."),
    def("errors.deadletterqueue.copy.record.enable", Bool, "false", Check::Any,
        "Copies a record's key and value to its dead letter (KIP-1191)."),
    def("errors.deadletterqueue.topic.name", String, "", Check::Any,
        "Topic for the share group's records that are rejected or reach the delivery count limit (KIP-1191)."),
    def("share.assignment.interval.ms", Int, "1000", Check::AtLeast(0),
        "Minimum time between assignments of the share group."),
    def("share.assignor.offload.enable", Bool, "true", Check::Any,
        "Computes the group's assignments on a background thread.").unused().hidden(),
    def("share.auto.offset.reset", String, "latest", Check::ShareOffsetReset,
        "Where a new share group starts: latest, earliest, or by_duration: followed by a duration before now."),
    def("share.delivery.count.limit", Int, "5", Check::AtLeast(2),
        "Maximum number of delivery attempts for a record."),
    def("share.heartbeat.interval.ms", Int, "5000", Check::AtLeast(1),
        "Heartbeat interval of the share group's members."),
    def("share.isolation.level", String, "read_uncommitted", Check::OneOf(&["read_committed", "read_uncommitted"]),
        "Whether records of uncommitted transactions are delivered."),
    def("share.partition.max.record.locks", Int, "2000", Check::AtLeast(100),
        "Maximum number of record locks per partition."),
    def("share.record.lock.duration.ms", Int, "30000", Check::AtLeast(1000),
        "How long a delivered record stays locked for its consumer."),
    def("share.renew.acknowledge.enable", Bool, "true", Check::Any,
        "Lets consumers renew a record lock."),
    def("share.session.timeout.ms", Int, "45000", Check::AtLeast(1),
        "Session timeout of the share group's members."),
    def("streams.acceptable.recovery.lag", Long, "10000", Check::AtLeast(0),
        "Changelog lag in records up to which members consider a task's state caught up.").hidden(),
    int("streams.assignment.interval.ms", "1000", Check::AtLeast(0),
        "Minimum time between assignments of the streams group."),
    def("streams.assignor.name", String, "", Check::OneOf(&["sticky"]),
        "Task assignor of the streams group.").null(),
    def("streams.assignor.offload.enable", Bool, "true", Check::Any,
        "Computes the group's assignments on a background thread.").unused().hidden(),
    int("streams.heartbeat.interval.ms", "5000", Check::AtLeast(1),
        "Heartbeat interval of the streams group's members."),
    int("streams.initial.rebalance.delay.ms", "3000", Check::AtLeast(0),
        "Time to wait for more members before the first assignment."),
    int("streams.num.standby.replicas", "0", Check::AtLeast(0),
        "Number of standby replicas of each task."),
    int("streams.num.warmup.replicas", "2", Check::AtLeast(0),
        "Maximum number of warm-up tasks. As in Kafka 4.4, none are assigned.").unused().hidden(),
    def("streams.rack.aware.assignment.tags", List, "", Check::Distinct(true),
        "Client tags that each member should have. A member that lacks one logs a warning."),
    int("streams.session.timeout.ms", "45000", Check::AtLeast(1),
        "Session timeout of the streams group's members."),
    int("streams.task.offset.interval.ms", "60000", Check::AtLeast(1),
        "How often members report the offsets of their local state.").hidden(),
];

/// The broker setting that provides a group setting's default.
pub fn synonym(group_key: &str) -> Option<&'static str> {
    Some(match group_key {
        "streams.assignment.interval.ms" => "group.streams.assignment.interval.ms",
        "share.session.timeout.ms" => "group.share.session.timeout.ms",
        "consumer.heartbeat.interval.ms" => "group.consumer.heartbeat.interval.ms",
        "consumer.assignment.interval.ms" => "group.consumer.assignment.interval.ms",
        "consumer.session.timeout.ms" => "group.consumer.session.timeout.ms",
        "share.record.lock.duration.ms" => "group.share.record.lock.duration.ms",
        "share.partition.max.record.locks" => "group.share.partition.max.record.locks",
        "share.assignment.interval.ms" => "group.share.assignment.interval.ms",
        "streams.num.standby.replicas" => "group.streams.num.standby.replicas",
        "streams.session.timeout.ms" => "group.streams.session.timeout.ms",
        "streams.initial.rebalance.delay.ms" => "group.streams.initial.rebalance.delay.ms",
        "share.heartbeat.interval.ms" => "group.share.heartbeat.interval.ms",
        "streams.heartbeat.interval.ms" => "group.streams.heartbeat.interval.ms",
        "share.delivery.count.limit" => "group.share.delivery.count.limit",
        "consumer.assignor.offload.enable" => "group.consumer.assignor.offload.enable",
        "share.assignor.offload.enable" => "group.share.assignor.offload.enable",
        "streams.assignor.offload.enable" => "group.streams.assignor.offload.enable",
        "streams.acceptable.recovery.lag" => "group.streams.acceptable.recovery.lag",
        "streams.assignor.name" => "group.streams.assignors",
        "streams.num.warmup.replicas" => "group.streams.num.warmup.replicas",
        "streams.rack.aware.assignment.tags" => "group.streams.rack.aware.assignment.tags",
        "streams.task.offset.interval.ms" => "group.streams.task.offset.interval.ms",
        _ => return None,
    })
}

/// The broker settings that hold a group setting's minimum and maximum, if any.
pub fn bounds(group_key: &str) -> (Option<&'static str>, Option<&'static str>) {
    match group_key {
        "consumer.session.timeout.ms" => {
            (Some("group.consumer.min.session.timeout.ms"), Some("group.consumer.max.session.timeout.ms"))
        }
        "consumer.heartbeat.interval.ms" => {
            (Some("group.consumer.min.heartbeat.interval.ms"), Some("group.consumer.max.heartbeat.interval.ms"))
        }
        "consumer.assignment.interval.ms" => {
            (Some("group.consumer.min.assignment.interval.ms"), Some("group.consumer.max.assignment.interval.ms"))
        }
        "share.session.timeout.ms" => {
            (Some("group.share.min.session.timeout.ms"), Some("group.share.max.session.timeout.ms"))
        }
        "share.heartbeat.interval.ms" => {
            (Some("group.share.min.heartbeat.interval.ms"), Some("group.share.max.heartbeat.interval.ms"))
        }
        "share.assignment.interval.ms" => {
            (Some("group.share.min.assignment.interval.ms"), Some("group.share.max.assignment.interval.ms"))
        }
        "share.delivery.count.limit" => {
            (Some("group.share.min.delivery.count.limit"), Some("group.share.max.delivery.count.limit"))
        }
        "share.record.lock.duration.ms" => {
            (Some("group.share.min.record.lock.duration.ms"), Some("group.share.max.record.lock.duration.ms"))
        }
        "share.partition.max.record.locks" => {
            (Some("group.share.min.partition.max.record.locks"), Some("group.share.max.partition.max.record.locks"))
        }
        "streams.session.timeout.ms" => {
            (Some("group.streams.min.session.timeout.ms"), Some("group.streams.max.session.timeout.ms"))
        }
        "streams.heartbeat.interval.ms" => {
            (Some("group.streams.min.heartbeat.interval.ms"), Some("group.streams.max.heartbeat.interval.ms"))
        }
        "streams.assignment.interval.ms" => {
            (Some("group.streams.min.assignment.interval.ms"), Some("group.streams.max.assignment.interval.ms"))
        }
        "streams.num.standby.replicas" => (None, Some("group.streams.max.standby.replicas")),
        "streams.num.warmup.replicas" => (None, Some("group.streams.max.warmup.replicas")),
        "streams.task.offset.interval.ms" => (Some("group.streams.min.task.offset.interval.ms"), None),
        _ => (None, None),
    }
}
