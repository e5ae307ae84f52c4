//! Exports the records of a listing or a search, in its order.
//!
//! A scan queues rows for every partition, so it finds only positions. The records are then fetched again, a bounded
//! chunk at a time.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use bytes::Bytes;
use millrace_admin::error::Error;
use millrace_admin::records::Line;
use millrace_admin::timestamp;
use millrace_client::{Record, copied};
use tokio::time::timeout;

use super::{File, FileType, csv};
use crate::context::Cx;
use crate::records::cursor::Cursor;
use crate::records::scan::{Limits, Row, Scan, fetch};
use crate::reply::Reply;

const MAX_RECORDS: usize = 10_000;
/// Below the timeout of a handler.
const MAX_TIME: Duration = Duration::from_secs(30);
const STEP_RECORDS: usize = 1000;
const CHUNK_BYTES: usize = 1 << 20;
const FETCH_BYTES: usize = 128 << 10;
const POSITIONS_ONLY: Limits = Limits { value_bytes: 0, field_bytes: 0, headers: 0 };
const CSV_HEADER: &str = "partition,offset,time,key,key_encoding,value,value_encoding,headers";

/// The file's name ends in `-partial` if a limit ended the export, or if `is_whole` is false.
pub async fn export(
    cx: &Cx<'_>,
    scan: Scan<'_>,
    cursor: Cursor,
    kind: FileType,
    is_whole: bool,
) -> Result<Reply, Error> {
    let topic = scan.topic;
    let mut file = File::new(cx, kind).await?;
    if kind == FileType::Csv {
        file.push(CSV_HEADER);
    }

    let decodes = cx.params.get("decoded").is_some();
    let written = timeout(MAX_TIME, write(Scan { limits: POSITIONS_ONLY, ..scan }, cursor, decodes, &mut file)).await;
    let is_complete = written.unwrap_or(Ok(false))? && is_whole;
    // The topic exists, so its name has only letters, digits, dots, dashes and underscores.
    let form = if decodes { "-decoded" } else { "" };
    Ok(file.download(&format!("{topic}{form}{}", if is_complete { "" } else { "-partial" })))
}

/// Returns whether the file has every record.
async fn write(mut scan: Scan<'_>, mut cursor: Cursor, decodes: bool, file: &mut File) -> Result<bool, Error> {
    let mut count = 0;
    let mut is_complete = true;
    while cursor.remaining() > 0 {
        // One more than fits tells whether anything is omitted.
        scan.max_rows = STEP_RECORDS.min(MAX_RECORDS + 1 - count);
        let step = scan.step(cursor).await?;
        cursor = step.rest;
        cursor.0.retain(|partition, _| !step.unavailable.contains(partition));
        is_complete &= step.unavailable.is_empty();

        let mut rows = &step.rows[..step.rows.len().min(MAX_RECORDS - count)];
        while !rows.is_empty() {
            let (chunk, later) = rows.split_at(chunk_length(rows));
            if !write_chunk(&scan, chunk, decodes, file).await? {
                return Ok(false);
            }
            rows = later;
        }

        count += step.rows.len();
        if count > MAX_RECORDS {
            return Ok(false);
        }
    }
    Ok(is_complete)
}

/// Returns false if the file is full.
async fn write_chunk(scan: &Scan<'_>, rows: &[Row], decodes: bool, file: &mut File) -> Result<bool, Error> {
    let mut records = read_records(scan, rows).await?;

    for row in rows {
        // Compaction may have removed a record since the scan.
        let Some(mut record) = records.remove(&(row.partition, row.offset)) else { continue };
        if decodes {
            scan.reading.load(std::slice::from_ref(&record)).await;
            record = scan.reading.as_shown(&record);
            // The time limit applies only at an await that yields.
            tokio::task::yield_now().await;
        }
        if !file.push(&line(scan.topic, row.partition, &record, file.kind)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// At least 1.
fn chunk_length(rows: &[Row]) -> usize {
    let mut bytes = 0;
    let fitting = rows.iter().take_while(|row| {
        bytes += row.size;
        bytes <= CHUNK_BYTES
    });
    fitting.count().max(1)
}

/// By partition and offset.
async fn read_records(scan: &Scan<'_>, rows: &[Row]) -> Result<BTreeMap<(i32, i64), Record>, Error> {
    let mut wanted: Vec<(i32, i64)> = rows.iter().map(|row| (row.partition, row.offset)).collect();
    wanted.sort_unstable();

    let mut records = BTreeMap::new();
    let mut rest = &wanted[..];
    while let Some(&(partition, from)) = rest.first() {
        let fetched = fetch(scan.client, scan.topic, partition, from, FETCH_BYTES).await?;
        for record in fetched.records.iter().filter(|it| rest.binary_search(&(partition, it.offset)).is_ok()) {
            records.insert((partition, record.offset), copied(record));
        }

        let next = (partition, fetched.next_offset.max(from + 1));
        rest = &rest[rest.partition_point(|position| *position < next)..];
    }
    Ok(records)
}

fn line(topic: &str, partition: i32, record: &Record, kind: FileType) -> String {
    let json = Line::of(&(topic.to_owned(), partition), record);
    match kind {
        FileType::JsonLines => serde_json::to_string(&json).unwrap_or_default(),
        FileType::Csv => format!(
            "{partition},{},{},{},{},{}",
            record.offset,
            timestamp::time(record.timestamp),
            data_cells(record.key.as_ref()),
            data_cells(record.value.as_ref()),
            csv::json(&json.headers),
        ),
    }
}

/// The data and its encoding. Text that could be a formula is in hex, like binary data, so that every cell is exact.
fn data_cells(data: Option<&Bytes>) -> String {
    let Some(bytes) = data else { return ",null".to_owned() };
    let is_binary = |one: char| one.is_control() && !matches!(one, '\t' | '\n' | '\r');
    if let Some(text) = str::from_utf8(bytes).ok().filter(|text| !text.contains(is_binary) && csv::is_inert(text)) {
        return format!("{},text", csv::text(text));
    }

    let mut hex = "0x".to_owned();
    for byte in bytes {
        let _ = write!(hex, "{byte:02x}");
    }
    hex + ",hex"
}
