//! Links: the state, the lag and the errors of each copied topic.

use millrace_admin::deadline::Deadline;
use millrace_admin::doctor::Finding;
use millrace_admin::error::Error;
use millrace_admin::links::{Link, LinkReport, findings};
use serde::Serialize;

use crate::context::Cx;
use crate::reply::Reply;
use crate::table::Table;

#[derive(Serialize)]
struct LinksPage<'a> {
    links: Vec<LinkRow<'a>>,
    findings: Vec<Finding>,
    /// Of the brokers that did not respond.
    failures: Vec<String>,
    table: Table<TopicRow<'a>>,
}

#[derive(Serialize)]
struct LinkRow<'a> {
    name: &'a str,
    state: &'a str,
    source: &'a str,
    topics: usize,
    groups: i32,
    lag: Option<i64>,
    percent: Option<u8>,
}

#[derive(Serialize)]
struct TopicRow<'a> {
    name: &'a str,
    link: &'a str,
    state: &'a str,
    partitions: i32,
    lag: Option<i64>,
    percent: Option<u8>,
    error: Option<&'a str>,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let brokers = cx.client.brokers().await?;
    let deadline = Deadline::after(cx.client.config().request_timeout).half();
    let report = LinkReport::fetch(&cx.client, &brokers, None, deadline).await?;

    let page = LinksPage {
        links: report.links.iter().map(link_row).collect(),
        findings: report.links.iter().flat_map(findings).collect(),
        failures: report.errors.iter().map(Error::what).collect(),
        table: Table::new(report.links.iter().flat_map(topic_rows).collect(), cx.params, "name")?,
    };
    Reply::page("links.html", page)
}

fn link_row(link: &Link) -> LinkRow<'_> {
    LinkRow {
        name: &link.name,
        state: &link.state,
        source: &link.source,
        topics: link.topics.len(),
        groups: link.groups,
        lag: link.lag,
        percent: link.percent,
    }
}

fn topic_rows(link: &Link) -> impl Iterator<Item = TopicRow<'_>> {
    link.topics.iter().map(|topic| TopicRow {
        name: &topic.name,
        link: &link.name,
        state: &topic.state,
        partitions: topic.partition_count,
        lag: topic.lag,
        percent: topic.percent,
        error: topic.error.as_deref(),
    })
}
