//! The part of `millrace topic describe` for a tiered topic.

use millrace_admin::text::duration;
use millrace_admin::tiering::{PartitionTiering, TopicTiering};
use serde::Serialize;

use crate::output::{Cell, Columns, Page, Row};
use crate::timestamp::second;

#[derive(Debug, Serialize)]
pub struct TieredPartition {
    pub partition: i32,
    pub tiering: PartitionTiering,
    pub restorable_end: Option<i64>,
}

impl Row for TieredPartition {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("PARTITION", |row| row.partition);
        columns.number("LOCAL", |row| Cell::bytes(row.tiering.local_bytes));
        columns.number("REMOTE", |row| Cell::bytes(row.tiering.remote_bytes));
        columns.number("UPLOAD LAG", |row| Cell::bytes(row.tiering.upload_lag_bytes));
        columns.number("WAITING", |row| Some(row.tiering.upload_lag_ms).filter(|ms| *ms > 0).map(duration));
        columns.number("LOCAL BEGIN", |row| row.tiering.local_begin).wide();
        columns.number("REMOTE END", |row| row.tiering.remote_end).wide();
        columns.text("RETAINED FOR", |row| row.tiering.retained_for.clone());
        columns.number("RESTORABLE END", |row| row.restorable_end);
    }
}

pub fn show(topic: &TopicTiering, restorable_ms: Option<i64>, partitions: &[TieredPartition], page: &mut Page) {
    page.section(partitions);
    page.gap();

    let restore = match restorable_ms {
        Some(ms) => format!("A restore from the bucket would read the snapshot of {}.", second(ms)),
        None => "No broker reports a snapshot. `millrace backup restore --dry-run` reads the bucket.".to_owned(),
    };
    page.fields([("restore", restore.into())]);

    for reason in &topic.reasons {
        page.fields([("local", reason.as_str().into())]);
    }
    for error in &topic.errors {
        page.fields([("error", Cell::bad(error))]);
    }
}
