//! Reads the `topic,partition,offset` lines that `kafka-consumer-groups.sh --reset-offsets --export` prints.

use std::path::Path;

use millrace_client::Offsets;
use millrace_metadata::text::decode;

use crate::error::Error;

/// # Errors
/// If the file is empty, or has an invalid line or two offsets for one partition.
pub fn read(path: &Path) -> Result<Offsets, Error> {
    let failed = |why: String| {
        Error::usage(format!("{}: {why}", path.display()), "Write one line of topic,partition,offset per partition.")
    };
    let text = decode(&std::fs::read(path).map_err(|error| failed(error.to_string()))?);
    let mut offsets = Offsets::new();
    for (number, line) in (1..).zip(text.lines()) {
        // Topic names contain no separators, quotes or spaces. Spreadsheets also separate with semicolons and tabs.
        let fields = Vec::from_iter(line.split([',', ';', '\t']).map(|field| field.trim().trim_matches('"')));
        let is_header = number == 1 && fields.get(1).is_some_and(|field| field.eq_ignore_ascii_case("partition"));
        if is_header || fields.iter().all(|field| field.is_empty()) {
            continue;
        }
        let parsed = match fields[..] {
            [topic, partition, offset] => partition.parse().ok().zip(offset.parse().ok()).map(|at| (topic, at)),
            _ => None,
        };
        let Some((topic, (partition @ 0.., offset @ 0..))) = parsed else {
            return Err(failed(format!("line {number} is invalid")));
        };
        if offsets.insert((topic.to_owned(), partition), offset).is_some_and(|earlier| earlier != offset) {
            return Err(failed(format!("line {number} gives {topic}-{partition} a second offset")));
        }
    }
    if offsets.is_empty() { Err(failed("the file has no offsets".to_owned())) } else { Ok(offsets) }
}
