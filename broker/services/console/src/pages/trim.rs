//! Deletes the oldest records of a topic, after a preview of what is lost and who has not read it.

use std::collections::BTreeMap;

use millrace_admin::cleanup_policy;
use millrace_admin::error::Error;
use millrace_admin::groups::{self, aws, offsets_of_all, unavailable_partitions};
use millrace_admin::records::{Cut, Position, TrimPlan};
use millrace_client::Client;
use millrace_metadata::document::{FIREHOSE_TOPIC_PREFIX, VIDEO_TOPIC_PREFIX};
use millrace_metadata::names::{self, CONNECT_PREFIX};
use serde::Serialize;

use crate::context::Cx;
use crate::params::{Params, invalid};
use crate::reply::Reply;
use crate::rights::describable;

#[derive(Serialize)]
struct PreviewPage<'a> {
    /// Only the partitions that lose records.
    cuts: Vec<&'a Cut>,
    records: i64,
    is_stream: bool,
    is_compacted: bool,
    readers: Vec<Reader>,
    /// Why `readers` may be incomplete.
    readers_failure: Option<String>,
}

/// A consumer that has not read all of the records that are deleted.
#[derive(Serialize)]
struct Reader {
    name: String,
    kind: String,
    unread: i64,
}

impl Reader {
    /// `positions` has the next offset to read by partition. `None` if the consumer loses nothing.
    fn of(name: &str, kind: &str, positions: &BTreeMap<i32, i64>, plan: &TrimPlan) -> Option<Reader> {
        let lost = |cut: &Cut| Some((cut.begin - cut.begin_before.max(*positions.get(&cut.partition)?)).max(0));
        let unread = plan.partitions.iter().filter_map(lost).sum();
        (unread > 0).then(|| Reader { name: name.to_owned(), kind: kind.to_owned(), unread })
    }
}

/// The topic's name, unless its records are the state of a part of the cluster.
fn topic(params: &Params) -> Result<&str, Error> {
    let name = params.required("name")?;
    let is_owned = [FIREHOSE_TOPIC_PREFIX, VIDEO_TOPIC_PREFIX, CONNECT_PREFIX].iter().any(|it| name.starts_with(it));
    if names::is_internal(name) || is_owned {
        let what = format!("{name} is an internal topic, so the console does not delete its records.");
        return Err(Error::failed(what, "Delete the group, stream or connector that owns the records instead."));
    }
    Ok(name)
}

fn position(params: &Params) -> Result<Position, Error> {
    Ok(match params.required("before")? {
        "end" => Position::End,
        "time" => Position::Time(params.time("at")?),
        "offset" => Position::Offset(params.number("at")?.ok_or_else(|| invalid("at", "is missing"))?),
        _ => return Err(invalid("before", "must be time, offset or end")),
    })
}

pub async fn preview(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = topic(cx.params)?;
    let chosen: Option<i32> = cx.params.number("partition")?;
    let plan = TrimPlan::new(&cx.client, name, chosen.as_slice(), position(cx.params)?).await?;

    // Without DescribeConfigs the policy is unknown, and the broker refuses later.
    let policy = cx.client.topic_config(&[name.to_owned()], cleanup_policy::TOPIC_KEY).await?.remove(name);
    let has = |wanted| policy.as_ref().map(|list| list.split(',').any(|item| item.trim() == wanted));
    if has("delete") == Some(false) {
        let what = format!("Records of {name} cannot be deleted, because its cleanup.policy does not include delete.");
        return Err(Error::failed(what, "Produce a tombstone to delete a key, or change the policy."));
    }

    let mut readers = Vec::new();
    let readers_failure = find_readers(cx, &plan, &mut readers).await.err().map(|error| error.what());
    readers.sort_by_key(|reader| -reader.unread);

    let page = PreviewPage {
        cuts: plan.partitions.iter().filter(|cut| cut.begin > cut.begin_before).collect(),
        records: plan.records(),
        is_stream: cx.host.data_stream(name).is_some(),
        is_compacted: has("compact") == Some(true),
        readers,
        readers_failure,
    };
    Reply::page("delete_records.html", page)
}

/// Adds the groups, KCL applications, event source mappings and delivery streams that the user may describe.
async fn find_readers(cx: &Cx<'_>, plan: &TrimPlan, readers: &mut Vec<Reader>) -> Result<(), Error> {
    find_groups(&cx.client, plan, readers).await?;

    let names = cx.host.delivery_stream_names().into_iter().map(|name| format!("{FIREHOSE_TOPIC_PREFIX}{name}"));
    for acl_name in describable(&cx.client, &names.collect::<Vec<_>>()).await? {
        let name = acl_name.strip_prefix(FIREHOSE_TOPIC_PREFIX).unwrap_or_default();
        let stream = cx.host.delivery_stream(name).filter(|stream| stream.topic.as_ref() == Some(&plan.topic));
        readers.extend(stream.and_then(|stream| Reader::of(name, "firehose", &stream.offsets, plan)));
    }

    let consumers = aws::describe(&cx.client, None).await?;
    for consumer in &consumers.found {
        // A partition holds a shard after its parent, so the lowest position counts.
        let mut positions = BTreeMap::new();
        for shard in consumer.shards.iter().filter(|it| !it.finished && it.topic.as_ref() == Some(&plan.topic)) {
            if let Some((partition, offset)) = shard.partition.zip(shard.committed) {
                let lowest = positions.entry(partition).or_insert(offset);
                *lowest = offset.min(*lowest);
            }
        }
        readers.extend(Reader::of(&consumer.listing.name, &consumer.listing.kind, &positions, plan));
    }

    if unavailable_partitions(&cx.client).await? > 0 {
        return Err(Error::failed("some groups have no coordinator", ""));
    }
    consumers.error.map_or(Ok(()), Err)
}

async fn find_groups(client: &Client, plan: &TrimPlan, readers: &mut Vec<Reader>) -> Result<(), Error> {
    let mut failure = None;
    for broker in client.brokers().await? {
        let listings = groups::list(client, &broker).await?;
        let mut committed = offsets_of_all(client, &broker, &listings, &mut failure).await?;
        for group in listings {
            let offsets = committed.remove(&group.name).unwrap_or_default().offsets.into_iter();
            let own = offsets.filter(|((topic, _), offset)| *topic == plan.topic && *offset >= 0);
            let positions = own.map(|((_, partition), offset)| (partition, offset)).collect();
            readers.extend(Reader::of(&group.name, &group.kind, &positions, plan));
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Deletes up to the offsets that the preview showed, so records that arrived since then stay.
pub async fn apply(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = topic(cx.params)?;
    if cx.params.get("confirm") != Some(name) {
        return Err(Error::usage("The name does not match.", "Type the topic's name to delete its records."));
    }

    let entry = |text: &str| {
        let (partition, offset) = text.split_once(':')?;
        // The offset -1 would delete everything.
        Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
    };
    cx.params.required("offset")?;
    let begins: Option<Vec<(i32, i64)>> = cx.params.all("offset").map(entry).collect();
    let begins = begins.ok_or_else(|| invalid("offset", "must be partition:offset"))?;

    let mut failed = TrimPlan::apply(&cx.client, name, &begins).await?;
    let done = begins.len().saturating_sub(failed.len());
    match failed.pop() {
        None => Reply::done("topic", &[("name", name)], "trimmed"),
        Some((_, error)) if done == 0 => Err(error),
        Some((_, error)) => {
            let what = format!("Records were deleted in only {done} of {} partitions: {}", begins.len(), error.what());
            Err(Error::failed(what, "Submit the form again to delete the rest."))
        }
    }
}
