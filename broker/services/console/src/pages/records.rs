//! Lists, searches, follows and exports a topic's records, and shows one in full.

use millrace_admin::error::Error;
use millrace_admin::timestamp::now_ms;
use millrace_client::Record;
use serde::Serialize;

use super::schemas::subjects_of;
use crate::context::Cx;
use crate::export::{self, FileType};
use crate::params::invalid;
use crate::records::bounds::{Bounds, TimeLookup};
use crate::records::cursor::{Cursor, PENDING};
use crate::records::reading::Reading;
use crate::records::scan::{LISTED, Limits, PAGE_RECORDS, Row, Scan, fetch};
use crate::records::search::Search;
use crate::reply::Reply;

/// Keeps the cursor within the length of a URL.
const MAX_PARTITIONS: usize = 1500;
const IN_FULL: Limits = Limits { value_bytes: 1 << 20, field_bytes: 4096, headers: 256 };

#[derive(Serialize)]
struct RecordsPage {
    rows: Vec<Row>,
    page_records: usize,
    is_search: bool,
    /// Of the topic's keys and values. Only the first step has them.
    subjects: Vec<String>,
    partitions: i32,
    unavailable: Vec<i32>,
    /// Offsets that an open transaction hides.
    unstable: i64,
    /// Offsets that a live listing has omitted, and the time at which it began.
    skipped: i64,
    since: Option<i64>,
    /// Offsets of the whole listing, and those that it has yet to read.
    total: i64,
    remaining: i64,
    scanned_bytes: usize,
    /// The cursor of the next step.
    next: Option<String>,
}

#[derive(Serialize)]
struct RecordPage {
    row: Row,
}

/// The `start` field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    Newest,
    /// Also the oldest.
    Offset(i64),
    Time(i64),
    /// Each step lists the newest records since the previous one.
    Live,
}

impl Start {
    fn of(cx: &Cx<'_>) -> Result<Start, Error> {
        Ok(match cx.params.get("start").unwrap_or("newest") {
            "newest" => Start::Newest,
            "oldest" => Start::Offset(0),
            "offset" => Start::Offset(cx.params.number("at")?.unwrap_or(0)),
            "time" => Start::Time(cx.params.time("at")?),
            "live" => Start::Live,
            _ => return Err(invalid("start", "must be newest, oldest, offset, time or live")),
        })
    }
}

/// What one step reads.
#[derive(Default)]
struct Selection {
    cursor: Cursor,
    /// Of the whole topic.
    partitions: i32,
    /// The chosen partitions that report no offsets.
    unavailable: Vec<i32>,
    /// Offsets of the partitions whose ranges this step sets.
    added: i64,
    /// Their offsets above the last stable offsets, which are unreadable until a transaction ends.
    unstable: i64,
}

async fn select(cx: &Cx<'_>, topic: &str, start: Start) -> Result<Selection, Error> {
    let metadata = cx.client.topics(&[topic.to_owned()]).await?;
    let count = cx.client.partition_count(topic).unwrap_or(0);
    let chosen = match cx.params.number::<i32>("partition")? {
        Some(partition) if (0..count).contains(&partition) => partition..partition + 1,
        Some(partition) => {
            return Err(millrace_client::Error::UnknownPartition { topic: topic.into(), partition }.into());
        }
        None => 0..count,
    };
    if chosen.len() > MAX_PARTITIONS {
        let what = format!("The console reads up to {MAX_PARTITIONS} partitions at once, and the topic has {count}.");
        return Err(Error::usage(what, "Choose one on the Partitions tab."));
    }

    let given = match cx.params.get("cursor") {
        Some(text) => Cursor::parse(text).ok_or_else(|| invalid("cursor", "is malformed"))?,
        None => Cursor(chosen.clone().map(|partition| (partition, PENDING)).collect()),
    };
    // A live listing reads a partition that returns from the time at which the listing began.
    let time = if let Start::Time(time) = start { Some(time) } else { cx.params.number("since")? };
    let lookup = time.map(|time| TimeLookup { time, partitions: given.pending().collect() });
    let Bounds { begins, high_watermarks, ends, at_time } =
        Bounds::fetch(&cx.client, &metadata, &chosen, lookup.as_ref()).await?;

    let mut selection = Selection { partitions: count, ..Selection::default() };

    for partition in chosen {
        // The cursor lacks a partition that is finished, or was added since the listing began.
        let Some(earlier) = given.0.get(&partition).cloned().or((start == Start::Live).then_some(0..0)) else {
            continue;
        };

        let key = (topic.to_owned(), partition);
        let is_new = earlier == PENDING;
        let resolve = || {
            let begin = *begins.get(&key)?;
            let end = *ends.get(&key)?;
            let high_watermark = *high_watermarks.get(&key)?;
            let range = match start {
                Start::Live if !is_new => earlier.start..end,
                Start::Live if time.is_none() => end..end,
                _ if !is_new => earlier.clone(),
                Start::Newest => begin..end,
                Start::Offset(offset) => offset..end,
                Start::Time(_) | Start::Live => {
                    Some(*at_time.get(&key)?).filter(|offset| *offset >= 0).unwrap_or(high_watermark)..end
                }
            };

            // Retention may have advanced since the previous step.
            let from = range.start.max(begin).min(end);
            Some((from..range.end.clamp(from, end), (high_watermark - end.max(range.start)).max(0)))
        };
        let Some((range, unstable)) = resolve() else {
            selection.unavailable.push(partition);
            selection.cursor.0.insert(partition, earlier);
            continue;
        };

        if is_new || start == Start::Live {
            selection.added += range.end - range.start;
            selection.unstable += unstable;
        }
        selection.cursor.0.insert(partition, range);
    }

    Ok(selection)
}

fn scan<'a>(cx: &'a Cx<'_>, topic: &'a str, start: Start) -> Result<Scan<'a>, Error> {
    Ok(Scan {
        client: &cx.client,
        topic,
        newest_first: matches!(start, Start::Newest | Start::Live),
        search: Search::of(cx.params)?,
        reading: Reading::new(topic, cx.params, cx.schemas()),
        limits: LISTED,
        max_rows: cx.params.number::<usize>("rows")?.unwrap_or(PAGE_RECORDS).clamp(1, PAGE_RECORDS),
    })
}

/// Takes the fields of [`list`].
pub async fn export(cx: &Cx<'_>) -> Result<Reply, Error> {
    let topic = cx.params.required("name")?;
    let kind = FileType::of(cx.params)?.unwrap_or(FileType::JsonLines);
    let start = Start::of(cx)?;
    if start == Start::Live {
        return Err(invalid("start", "a live listing cannot be exported"));
    }

    let Selection { mut cursor, unavailable, unstable, .. } = select(cx, topic, start).await?;
    cursor.0.retain(|partition, _| !unavailable.contains(partition));
    let is_whole = unavailable.is_empty() && unstable == 0;

    let _permit = cx.scans.acquire(&cx.holder.caller).await;
    export::records::export(cx, scan(cx, topic, start)?, cursor, kind, is_whole).await
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let page = list_step(cx, cx.params.required("name")?).await;
    Ok(page.unwrap_or_else(|error| cx.error_in("records.html", &error)))
}

async fn list_step(cx: &Cx<'_>, topic: &str) -> Result<Reply, Error> {
    let start = Start::of(cx)?;
    let since = (start == Start::Live).then_some(cx.params.number("since")?.unwrap_or_else(now_ms));
    let Selection { cursor, partitions, mut unavailable, added, unstable } = select(cx, topic, start).await?;
    let scan = scan(cx, topic, start)?;

    let _permit = cx.scans.acquire(&cx.holder.caller).await;
    let mut step = scan.step(cursor.clone()).await?;
    step.rest.0.extend(cursor.pending().map(|partition| (partition, PENDING)));
    unavailable.extend(&step.unavailable);
    unavailable.sort_unstable();
    unavailable.dedup();

    let total = cx.params.number::<i64>("total")?.unwrap_or(0).saturating_add(added).max(cursor.remaining());
    let unstable = unstable.saturating_add(cx.params.number("unstable")?.unwrap_or(0));
    let can_continue = step.rest.0.keys().any(|partition| !unavailable.contains(partition));
    let (next, skipped) = match start {
        Start::Live => {
            let (next, skipped) = cursor.follow(&step.rest, &unavailable);
            (Some(next), skipped.saturating_add(cx.params.number("skipped")?.unwrap_or(0)))
        }
        _ => (can_continue.then(|| step.rest.clone()), 0),
    };

    let page = RecordsPage {
        rows: step.rows,
        page_records: PAGE_RECORDS,
        is_search: scan.search.is_some(),
        subjects: if cx.params.get("cursor").is_none() { subjects_of(cx, topic).await } else { Vec::new() },
        partitions,
        unavailable,
        unstable,
        skipped,
        since,
        total,
        remaining: step.rest.remaining(),
        scanned_bytes: step.scanned_bytes,
        next: next.map(|cursor| cursor.to_string()),
    };
    Reply::page("records.html", page)
}

pub async fn show(cx: &Cx<'_>) -> Result<Reply, Error> {
    let topic = cx.params.required("name")?;
    let partition = cx.params.number("partition")?.unwrap_or(0);
    let offset = cx.params.number("offset")?.unwrap_or(0);
    cx.client.topics(&[topic.to_owned()]).await?;
    if !(0..cx.client.partition_count(topic).unwrap_or(0)).contains(&partition) {
        return Err(millrace_client::Error::UnknownPartition { topic: topic.into(), partition }.into());
    }

    let _permit = cx.scans.acquire(&cx.holder.caller).await;
    let fetched = fetch(&cx.client, topic, partition, offset, 1).await?;
    let Some(record) = fetched.records.into_iter().find(|record| record.offset == offset) else {
        let what = format!("Partition {topic}-{partition} has no committed record at offset {offset}.");
        return Err(Error::failed(what, "It may have been compacted or aborted, or be a transaction marker."));
    };
    let Some(part) = cx.params.get("download") else {
        let reading = Reading::new(topic, cx.params, cx.schemas());
        reading.load(std::slice::from_ref(&record)).await;
        let row = Row::new(partition, &record, &reading, IN_FULL);
        return Reply::page("record.html", RecordPage { row });
    };

    let Record { key, value, .. } = record;
    let (part, bytes) = if part == "key" { ("key", key) } else { ("value", value) };
    // The topic exists, so its name has only letters, digits, dots, dashes and underscores.
    Ok(Reply::Download { file_name: format!("{topic}-{partition}-{offset}.{part}"), bytes: bytes.unwrap_or_default() })
}
