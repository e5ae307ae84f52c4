//! The part of `millrace topic describe` for a tiered topic.

use millrace_admin::text::duration;
use millrace_admin::tiering::{PartitionTiering, TopicTiering};
use serde::Serialize;

use crate::output::{Cell, Columns, Page, Row};

#[derive(Debug, Serialize)]
pub struct TieredPartition {
    pub partition: i32,
    pub tiering: PartitionTiering,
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
    }
}

pub fn show(topic: &TopicTiering, partitions: &[TieredPartition], page: &mut Page) {
    page.section(partitions);
    if !topic.reasons.is_empty() || !topic.errors.is_empty() {
        page.gap();
    }

    for reason in &topic.reasons {
        page.fields([("local", reason.as_str().into())]);
    }
    for error in &topic.errors {
        page.fields([("error", Cell::bad(error))]);
    }
}
