//! Groups of every type: their lag and members, offset resets, and deletion.

use millrace_admin::error::{Error, check};
use millrace_admin::groups::aws::{self, Consumer, ShardLag};
use millrace_admin::groups::reset::{Moved, Plan, Target, TopicSelection};
use millrace_admin::groups::{self, GroupFinding, Listing, PartitionOffsets, explain, lags, positions};
use millrace_admin::health::Health;
use millrace_admin::timestamp::now_ms;
use millrace_client::{Broker, Client};
use millrace_metadata::ErrorCode;
use serde::Serialize;

use crate::context::Cx;
use crate::params::{Params, invalid};
use crate::reply::{Problem, Reply};
use crate::rights::{Denied, denied_on_group};
use crate::table::Table;

#[derive(Serialize)]
struct GroupsPage<'a> {
    table: Table<GroupRow<'a>>,
    problems: Vec<Problem>,
}

#[derive(Serialize)]
struct GroupRow<'a> {
    #[serde(flatten)]
    listing: &'a Listing,
    lag: Option<i64>,
    behind_ms: Option<i64>,
    topics: Vec<&'a String>,
}

#[derive(Serialize)]
struct GroupPage<'a> {
    denied_on_group: Denied,
    group: Listing,
    coordinator: i32,
    assignor: &'a str,
    last_rebalance: Option<Rebalance<'a>>,
    lag: Option<i64>,
    behind_ms: Option<i64>,
    /// Those that need action.
    findings: Vec<GroupFinding>,
    topics: Vec<&'a String>,
    /// Names the partitions without a committed offset.
    uncommitted: Option<String>,
    members: Vec<MemberRow<'a>>,
    table: Table<&'a PartitionOffsets>,
}

#[derive(Serialize)]
struct ConsumerPage<'a> {
    group: &'a Listing,
    coordinator: i32,
    function: Option<&'a str>,
    error: Option<&'a str>,
    owners: usize,
    lag: Option<i64>,
    table: Table<&'a ShardLag>,
}

#[derive(Serialize)]
struct Rebalance<'a> {
    at_ms: i64,
    reason: &'a str,
}

#[derive(Serialize)]
struct MemberRow<'a> {
    id: &'a str,
    client_id: &'a str,
    host: &'a str,
    partitions: usize,
}

#[derive(Serialize)]
struct ResetPage {
    denied_on_group: Denied,
    moved: Vec<Moved>,
    clamped: Vec<String>,
    skipped: Option<String>,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let health = Health::fetch(&cx.client).await?;
    let lags = lags(&cx.client, health.incident_deadline()).await?;
    let rows = lags.groups.iter().map(|group| GroupRow {
        listing: &group.listing,
        lag: group.total.map(|lag| lag.records),
        behind_ms: group.total.and_then(|lag| lag.age_ms(now_ms())),
        topics: group.topics.keys().collect(),
    });

    let table = Table::new(rows.collect(), cx.params, "name")?;
    let problems = health.staleness().iter().chain(lags.problems()).map(Problem::of).collect();
    Reply::page("groups.html", GroupsPage { table, problems })
}

/// Asks the brokers for their groups, because FindCoordinator would create the offsets topic.
async fn find(client: &Client, name: &str) -> Result<(Broker, Listing), Error> {
    let mut failure = check(&format!("group {name}"), ErrorCode::GroupIdNotFound.code(), None).err();
    for broker in client.brokers().await? {
        match groups::list(client, &broker).await.map(|all| all.into_iter().find(|group| group.name == name)) {
            Ok(Some(listing)) => return Ok((broker, listing)),
            Ok(None) => {}
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.unwrap_or(Error::Interrupted))
}

pub async fn show(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    // A KCL application can have the name of a group.
    let wants_consumer = cx.params.get("kind") == Some("kcl");
    let found = find(&cx.client, name).await;
    if (wants_consumer || found.is_err())
        && let Some(consumer) = aws::describe(&cx.client, Some(name)).await?.found.first()
    {
        return show_consumer(cx, consumer);
    }

    let (coordinator, listing) = found?;
    let group = cx.client.describe_group(&coordinator, name).await?;
    let committed = cx.client.positions(&coordinator, name, group.is_share).await?;
    let (partitions, uncommitted) = positions(&cx.client, &group, &committed).await?;
    let mut findings = explain(&cx.client, &group, &partitions, coordinator.id).await;
    findings.retain(|finding| finding.warning);

    let mut topics: Vec<_> = partitions.iter().map(|one| &one.topic).collect();
    topics.dedup();
    let members = group.members.iter().map(|member| MemberRow {
        id: &member.id,
        client_id: &member.client_id,
        host: &member.host,
        partitions: member.partitions.values().map(Vec::len).sum(),
    });
    let total = PartitionOffsets::total(&partitions);

    let page = GroupPage {
        denied_on_group: denied_on_group(&cx.client, &coordinator, &listing).await,
        group: listing,
        coordinator: coordinator.id,
        assignor: &group.assignor,
        last_rebalance: group.last_rebalance.as_ref().map(|last| Rebalance { at_ms: last.at_ms, reason: &last.reason }),
        lag: total.map(|lag| lag.records),
        behind_ms: total.and_then(|lag| lag.age_ms(now_ms())),
        findings,
        topics,
        uncommitted: uncommitted.names(),
        members: members.collect(),
        table: Table::new(partitions.iter().collect(), cx.params, "topic")?,
    };
    Reply::page("group.html", page)
}

fn show_consumer(cx: &Cx<'_>, consumer: &Consumer) -> Result<Reply, Error> {
    let page = ConsumerPage {
        group: &consumer.listing,
        coordinator: consumer.coordinator,
        function: consumer.function.as_deref(),
        error: consumer.error.as_deref(),
        owners: consumer.owners().len(),
        lag: consumer.lag(),
        table: Table::new(consumer.shards.iter().collect(), cx.params, "topic")?,
    };
    Reply::page("aws_consumer.html", page)
}

fn target(params: &Params) -> Result<Target, Error> {
    let number = || params.number("value")?.ok_or_else(|| invalid("value", "is missing"));
    Ok(match params.required("to")? {
        "earliest" => Target::Earliest,
        "latest" => Target::Latest,
        "time" => Target::Time(params.time("value")?),
        "offset" => Target::Offset(number()?),
        "shift" => Target::Shift(number()?),
        _ => return Err(invalid("to", "must be earliest, latest, time, offset or shift")),
    })
}

pub async fn preview_reset(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    let (coordinator, listing) = find(&cx.client, name).await?;
    let denied_on_group = denied_on_group(&cx.client, &coordinator, &listing).await;
    let chosen = cx.params.get("topic").map(TopicSelection::read).transpose().map_err(|why| invalid("topic", why))?;
    let plan = Plan::new(&cx.client, &coordinator, name, chosen.as_slice(), &target(cx.params)?).await?;
    let clamped = plan.clamped.iter().map(ToString::to_string).collect();
    Reply::page(
        "reset_offsets.html",
        ResetPage { denied_on_group, moved: plan.moved, clamped, skipped: plan.skipped.names() },
    )
}

/// Applies the offsets that the preview showed, even if the partitions have grown since.
pub async fn reset(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    let entry = |text: &str| {
        let (rest, offset) = text.rsplit_once(':')?;
        let (topic, partition) = rest.rsplit_once(':')?;
        Some(((topic.to_owned(), partition.parse().ok()?), offset.parse().ok()?))
    };
    cx.params.required("offset")?;

    let offsets = cx.params.all("offset").map(entry).collect::<Option<_>>();
    let offsets = offsets.ok_or_else(|| invalid("offset", "must be topic:partition:offset"))?;
    let (coordinator, _) = find(&cx.client, name).await?;
    let plan =
        Plan::new(&cx.client, &coordinator, name, &TopicSelection::of(&offsets), &Target::Listed(offsets)).await?;
    plan.apply(&cx.client, &coordinator, name).await?;
    Reply::done("group", &[("name", name)], "reset")
}

pub async fn delete(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    groups::delete(&cx.client, &find(&cx.client, name).await?.0, name).await?;
    Reply::done("groups", &[], "deleted")
}
