//! Finds the groups that are far behind.

use millrace_client::Client;

use crate::deadline::Deadline;
use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::groups::{GroupLag, lags};
use crate::lag::{BEHIND_MS, Lag};
use crate::text::{duration, some, visible};
use crate::timestamp::now_ms;

/// The groups that are farthest behind get a finding each. One more finding counts the others.
const MAX_FINDINGS: usize = 5;

/// The findings are notes, because a group may be stopped on purpose, or be reading old records.
pub async fn check(client: &Client, deadline: Deadline) -> Result<Vec<Finding>, Error> {
    let lags = lags(client, deadline).await?;
    let now_ms = now_ms();
    let mut behind: Vec<(&GroupLag, i64)> =
        lags.groups.iter().filter_map(|it| Some((it, age_ms(it, now_ms)?))).collect();
    behind.retain(|(_, age_ms)| *age_ms > BEHIND_MS);
    behind.sort_by_key(|(_, age_ms)| std::cmp::Reverse(*age_ms));

    let named = behind.iter().take(MAX_FINDINGS);
    let mut findings: Vec<Finding> = named.map(|(group, age_ms)| finding(group, *age_ms, now_ms)).collect();
    if behind.len() > MAX_FINDINGS {
        let what = format!("{} more group(s) are over {} behind", behind.len() - MAX_FINDINGS, duration(BEHIND_MS));
        findings.push(Finding::new(Severity::Note, what, "`millrace group list` shows the lag of all groups."));
    }

    match lags.errors.into_iter().chain(lags.unmeasured).next() {
        Some(error) if findings.is_empty() => Err(error),
        _ => Ok(findings),
    }
}

/// The largest known lag in time.
fn age_ms(group: &GroupLag, now_ms: i64) -> Option<i64> {
    group.topics.values().flatten().filter_map(|lag| lag.age_ms(now_ms)).max()
}

fn finding(group: &GroupLag, age_ms: i64, now_ms: i64) -> Finding {
    let is_behind = |lag: &Option<Lag>| lag.and_then(|lag| lag.age_ms(now_ms)) > Some(BEHIND_MS);
    let topics = some(group.topics.iter().filter(|(_, lag)| is_behind(lag)).map(|(topic, _)| topic.clone()));
    let members = if group.listing.state == "Empty" { " and has no members" } else { "" };
    let what = format!("group {} is {} behind in topic {topics}{members}", group.listing.name, duration(age_ms));
    let command = if group.owners.is_some() { "describe" } else { "explain" };
    let remedy =
        format!("Its consumers are stopped, stuck or too few. `millrace group {command} NAME` has the details.");
    Finding::new(Severity::Note, visible(what), remedy)
}
