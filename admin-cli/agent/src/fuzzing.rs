//! The parsers without files, for fuzz targets and unit tests.

use std::convert::Infallible;
use std::path::Path;

use crate::checkpoint::Checkpoints;
use crate::config::Flow;
use crate::metrics::FlowMetrics;
use crate::records::Parser;
use crate::split::Following;
use crate::tail::{Cursor, State};

/// The records of a file that grows by `step` bytes at a time until it holds `data`, and the flow's counters.
pub fn records(flow: &Flow, data: &[u8], step: usize) -> (Vec<Vec<u8>>, FlowMetrics) {
    let metrics = FlowMetrics::register(flow, &prometheus::Registry::new()).expect("the registry is new");
    let parser = Parser { flow, metrics: &metrics, path: Path::new("file") };
    let mut records = Vec::new();
    let mut cursor = Cursor { header_lines: flow.header_lines, ..Cursor::default() };
    let mut written = 0;

    loop {
        written = data.len().min(step.saturating_add(written));
        let end = written.min(cursor.offset as usize + parser.chunk_bytes());
        let following = if end == data.len() { Following::Nothing } else { Following::Anything };
        let emit = |record, _: &Cursor, _| {
            records.push(record);
            Ok::<_, Infallible>(())
        };
        let Ok(used) = parser.parse(&data[cursor.offset as usize..end], &mut cursor, following, emit);
        cursor.offset += used as u64;
        if end == data.len() || cursor.state == State::Ended {
            return (records, metrics);
        }
    }
}

/// Decodes a checkpoint file, and encodes it again.
pub fn checkpoints(bytes: &[u8]) -> Option<Vec<u8>> {
    Checkpoints::decode(bytes).ok().map(|checkpoints| checkpoints.encode())
}
