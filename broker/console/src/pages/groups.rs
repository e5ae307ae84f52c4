//! Groups of every type: their lag and members, offset resets, and deletion.

use millrace_admin::error::{Error, check};
use millrace_admin::groups::reset::{Plan, Target, TopicSelection};
use millrace_admin::groups::{self, Listing, OFFSETS_TOPIC, leaderless_partitions, positions};
use millrace_client::{Broker, Client};
use millrace_metadata::ErrorCode;
use serde_json::json;

use crate::context::Cx;
use crate::lag;
use crate::params::{Params, invalid};
use crate::reply::{Reply, problem};
use crate::table::Table;

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let mut lags = lag::fetch(&cx.client).await?;
    if let count @ 1.. = leaderless_partitions(&cx.client).await? {
        let what = format!("{count} partition(s) of {OFFSETS_TOPIC} have no leader, so their groups are not listed.");
        lags.errors.push(Error::failed(what, "The overview shows the cause."));
    }

    let rows = lags.groups.iter().map(|group| {
        let mut row = json!(group.listing);
        row["lag"] = group.total().into();
        row["topics"] = json!(group.topics.keys().collect::<Vec<_>>());
        row
    });

    let problems: Vec<_> = lags.errors.iter().map(problem).collect();
    Reply::page("groups.html", json!({ "table": Table::new(rows.collect(), cx.params, "name")?, "problems": problems }))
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
    let (coordinator, listing) = find(&cx.client, name).await?;
    let group = cx.client.describe_group(&coordinator, name).await?;
    let committed = cx.client.positions(&coordinator, name, group.is_share).await?;
    let (mut partitions, uncommitted) = positions(&cx.client, &group, &committed.offsets).await?;
    for one in &mut partitions {
        one.lag = committed.lags.get(&(one.topic.clone(), one.partition)).copied().or(one.lag);
    }

    let mut topics: Vec<_> = partitions.iter().map(|one| &one.topic).collect();
    topics.dedup();
    let members = group.members.iter().map(|member| {
        let partitions = member.partitions.values().map(Vec::len).sum::<usize>();
        json!({ "id": member.id, "client_id": member.client_id, "host": member.host, "partitions": partitions })
    });
    let with_offset = || partitions.iter().filter(|one| one.committed.is_some());

    Reply::page(
        "group.html",
        json!({
            "group": listing,
            "coordinator": coordinator.id,
            "assignor": group.assignor,
            "last_rebalance": group.last_rebalance.as_ref().map(|last| (last.at_ms, &last.reason)),
            "lag": with_offset().map(|one| one.lag).reduce(lag::add).flatten(),
            "lag_ms": with_offset().filter_map(|one| one.lag_ms).max(),
            "topics": topics,
            "uncommitted": uncommitted.names(),
            "members": members.collect::<Vec<_>>(),
            "table": Table::new(partitions.iter().map(|one| json!(one)).collect(), cx.params, "topic")?,
        }),
    )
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
    let (coordinator, _) = find(&cx.client, name).await?;
    let chosen = cx.params.get("topic").map(TopicSelection::read).transpose().map_err(|why| invalid("topic", why))?;
    let plan = Plan::new(&cx.client, &coordinator, name, chosen.as_slice(), &target(cx.params)?).await?;
    Reply::page("reset_offsets.html", json!({ "moved": plan.moved, "skipped": plan.skipped.names() }))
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
