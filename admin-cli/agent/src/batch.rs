//! Collects records into batches.

use std::time::Instant;

use bytes::Bytes;

use crate::config::Flow;
use crate::tail::{Change, Cursor};

#[derive(Debug, Default)]
pub struct Batch {
    pub records: Vec<Vec<u8>>,
    /// One for each record.
    pub ends: Vec<RecordEnd>,
    /// They may be stored once this batch and all earlier ones are acknowledged.
    pub changes: Vec<Change>,
}

/// Where reading continues once a record and all earlier ones are acknowledged.
#[derive(Debug, Clone, Copy)]
pub struct RecordEnd {
    pub file: u64,
    pub cursor: Cursor,
    /// How many of the batch's changes precede the record.
    pub changes: usize,
}

/// A record that the destination has not acknowledged.
#[derive(Debug)]
pub struct Unsent {
    /// In its batch.
    pub index: usize,
    pub data: Bytes,
}

/// The receiver of the batches is gone, or the agent is stopping.
#[derive(Debug)]
pub struct Stopped;

pub struct Batcher<'a> {
    flow: &'a Flow,
    /// Blocks while the destination is behind.
    send: &'a mut dyn FnMut(Batch) -> Result<(), Stopped>,
    batch: Batch,
    bytes: usize,
    first_record: Option<Instant>,
}

impl<'a> Batcher<'a> {
    pub fn new(flow: &'a Flow, send: &'a mut dyn FnMut(Batch) -> Result<(), Stopped>) -> Batcher<'a> {
        Batcher { flow, send, batch: Batch::default(), bytes: 0, first_record: None }
    }

    pub fn add_record(&mut self, record: Vec<u8>, file: u64, cursor: Cursor) -> Result<(), Stopped> {
        let aggregate_bytes = self.flow.aggregate_bytes;
        let joins = |last: &Vec<u8>| last.len() + record.len() <= aggregate_bytes;
        let full = self.batch.records.len() >= self.flow.max_batch_records;
        if self.bytes + record.len() > self.flow.max_batch_bytes
            || full && !self.batch.records.last().is_some_and(joins)
        {
            self.flush()?;
        }

        self.bytes += record.len();
        self.first_record.get_or_insert_with(Instant::now);
        match self.batch.records.last_mut().filter(|last| joins(last)) {
            Some(last) => last.extend(record),
            None => self.batch.records.push(record),
        }
        self.batch.ends.truncate(self.batch.records.len() - 1);
        self.batch.ends.push(RecordEnd { file, cursor, changes: self.batch.changes.len() });
        Ok(())
    }

    pub fn add_change(&mut self, change: Change) {
        if self.batch.ends.last().is_none_or(|end| end.changes < self.batch.changes.len()) {
            self.batch.changes.pop_if(|last| last.0 == change.0);
        }
        self.batch.changes.push(change);
    }

    /// Sends the batch if it is full or old enough, or has only changes.
    pub fn flush_if_due(&mut self) -> Result<(), Stopped> {
        let full = self.batch.records.len() >= self.flow.max_batch_records && self.flow.aggregate_bytes == 0;
        let due = self.first_record.is_none_or(|first| first.elapsed() >= self.flow.max_batch_age);
        if full || due { self.flush() } else { Ok(()) }
    }

    pub fn flush(&mut self) -> Result<(), Stopped> {
        if self.batch.records.is_empty() && self.batch.changes.is_empty() {
            return Ok(());
        }
        self.bytes = 0;
        self.first_record = None;
        (self.send)(std::mem::take(&mut self.batch))
    }
}
