//! Metrics of the groups that this broker coordinates.

use std::collections::BTreeMap;

use millrace_config::Level;
use millrace_groups::types::GroupReport;

use super::exposition::Page;
use super::series::Series;

const GROUPS: Series = Series::gauge("millrace_groups", "Groups that this broker coordinates.").bean(
    "kafka.coordinator.group",
    "GroupMetadataManager",
    "NumGroups",
);
const STATES: Series = Series::gauge("millrace_groups_by_state", "Groups that this broker coordinates, by state.")
    .bean("kafka.coordinator.group", "GroupMetadataManager", "NumGroups")
    .at(Level::PerBroker);
const MEMBERS: Series = Series::gauge("millrace_group_members", "Members of a group.");

/// Adds the series of groups.
pub fn collect(page: &mut Page<'_>, groups: &[GroupReport]) {
    page.one(&GROUPS, groups.len());
    page.many(&STATES, |out| {
        let mut states: BTreeMap<&str, u64> = BTreeMap::new();
        for group in groups.iter() {
            *states.entry(group.state).or_default() += 1;
        }
        for (state, count) in states {
            out.put(&[("state", state)], count);
        }
    });
    page.many(&MEMBERS, |out| groups.iter().for_each(|group| out.put(&[("group", &group.group_id)], group.members)));
}
