//! Transaction coordinator (`TransactionStateManagerConfig.java`, `TransactionLogConfig.java`).

use super::shared;
use crate::config::def::Kind::{Bool, Int, Short};
use crate::config::def::{Check, ConfigDef};

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    shared("add.partitions.to.txn.retry.backoff.max.ms", Int, "100", Check::AtLeast(0),
        "Maximum backoff between attempts to add partitions to a transaction.").high().unused(),
    shared("add.partitions.to.txn.retry.backoff.ms", Int, "20", Check::AtLeast(1),
        "Backoff between attempts to add partitions to a transaction.").high().unused(),
    shared("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, "10000", Check::AtLeast(1),
        "How often the coordinator checks for timed-out transactions.").low(),
    shared("transaction.max.timeout.ms", Int, "900000", Check::AtLeast(1),
        "Maximum timeout that a transactional producer may request.").high(),
    shared("transaction.partition.verification.enable", Bool, "true", Check::Any,
        "Verifies with the coordinator that a partition belongs to the transaction before a write.").low().cluster_wide(),
    shared("transaction.remove.expired.transaction.cleanup.interval.ms", Int, "3600000", Check::AtLeast(1),
        "How often the coordinator checks for expired transactional ids.").low(),
    shared("transaction.state.log.load.buffer.size", Int, "5242880", Check::AtLeast(1),
        "Read size in bytes for loading transaction state.").high().unused(),
    shared("transaction.state.log.min.isr", Int, "2", Check::AtLeast(1),
        "Minimum ISR size for writes to the transaction topic.").high(),
    shared("transaction.state.log.num.partitions", Int, "50", Check::AtLeast(1),
        "Number of partitions of the transaction topic.").high(),
    shared("transaction.state.log.replication.factor", Short, "3", Check::AtLeast(1),
        "Replication factor of the transaction topic.").high(),
    shared("transaction.state.log.segment.bytes", Int, "104857600", Check::AtLeast(1),
        "Segment size of the transaction topic.").high(),
    shared("transaction.two.phase.commit.enable", Bool, "false", Check::Any,
        "Lets producers take part in two-phase commits with an external coordinator.").low().unused(),
    shared("transactional.id.expiration.ms", Int, "604800000", Check::AtLeast(1),
        "Time after which an unused transactional id expires.").high(),
];
