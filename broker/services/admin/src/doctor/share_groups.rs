//! Finds share groups that cannot write their dead letters, have lost records to retention, or have no consumer.

use millrace_client::admin::offsets::EARLIEST;
use millrace_client::{Broker, Client};

use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::text::{some, visible};

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const DEAD_LETTERS_ENABLED: &str = "errors.deadletterqueue.group.enable";

/// Each share group with its coordinator. Other checks report a broker that does not respond.
pub async fn list(client: &Client, brokers: &[Broker]) -> Vec<(Broker, String)> {
    let mut groups = Vec::new();
    for broker in brokers {
        groups.extend(client.share_groups(broker).await.into_iter().flatten().map(|name| (broker.clone(), name)));
    }
    groups
}

pub async fn check(client: &Client, groups: &[(Broker, String)]) -> Result<Vec<Finding>, Error> {
    let mut findings = Vec::new();
    for (coordinator, name) in groups {
        findings.extend(dead_letters(client, name).await?);
        findings.extend(progress(client, coordinator, name).await?);
    }
    Ok(findings)
}

async fn dead_letters(client: &Client, group: &str) -> Result<Option<Finding>, Error> {
    let Some(topic) = client.group_config(group, DEAD_LETTER_TOPIC).await?.filter(|topic| !topic.is_empty()) else {
        return Ok(None);
    };

    let enabled = client.topic_config(std::slice::from_ref(&topic), DEAD_LETTERS_ENABLED).await?.remove(&topic);
    let (severity, fault) = match enabled {
        Some(value) if value.eq_ignore_ascii_case("true") => return Ok(None),
        Some(_) => (Severity::Problem, "does not accept dead letters"),
        None => (Severity::Warning, "was not found"),
    };
    let what = visible(format!("the dead-letter topic {topic} of share group {group} {fault}"));
    let remedy =
        format!("Delivery stops soon after a record fails. The topic must exist and have {DEAD_LETTERS_ENABLED}=true.");
    Ok(Some(Finding::new(severity, what, remedy)))
}

async fn progress(client: &Client, coordinator: &Broker, name: &str) -> Result<Vec<Finding>, Error> {
    let positions = client.positions(coordinator, name, true).await?;
    let mut findings = Vec::new();
    let lag: i64 = positions.lags.values().sum();
    if lag == 0 {
        return Ok(findings);
    }

    let mut topics: Vec<_> = positions.offsets.keys().map(|(topic, _)| topic.clone()).collect();
    topics.dedup();
    let begins = client.list_offsets(&client.metadata(Some(&topics)).await?, |_, _| true, EARLIEST).await?;
    let overtaken =
        positions.offsets.iter().filter(|(key, start)| begins.get(*key).is_some_and(|begin| begin > *start));
    let overtaken: Vec<_> = overtaken.map(|((topic, index), _)| format!("{topic}-{index}")).collect();
    let shown = visible(name.to_owned());
    if !overtaken.is_empty() {
        let what =
            format!("records of {} were deleted before share group {shown} finished them", some(overtaken.into_iter()));
        findings.push(Finding::new(Severity::Warning, what, "Add consumers, or raise the topic's retention."));
    }

    if client.describe_group(coordinator, name).await?.members.is_empty() {
        let what = format!("share group {shown} has {lag} unfinished record(s) and no members");
        findings.push(Finding::new(Severity::Note, what, "Start a consumer, or delete the group."));
    }
    Ok(findings)
}
