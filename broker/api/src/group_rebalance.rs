//! Millrace's addition to the description of a group.

use millrace_groups::types::Rebalance;
use millrace_wire::extensions::GroupRebalance;

use crate::Cx;

/// Only `millrace` gets it. Kafka's Java classes keep unknown tagged fields and include them in comparisons.
pub fn group_rebalance(cx: &Cx, last: Option<Rebalance>) -> Option<GroupRebalance> {
    let is_own_client = cx.conn.software().is_some_and(|software| software.name == "millrace");
    last.filter(|_| is_own_client).map(|Rebalance { at_ms, reason }| GroupRebalance { at_ms, reason })
}
