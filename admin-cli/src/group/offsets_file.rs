//! Reads the `topic,partition,offset` lines that `kafka-consumer-groups.sh --reset-offsets --export` prints. With a
//! header line, as in a spreadsheet, the columns may be in any order and among others.

use std::collections::BTreeMap;

const COLUMNS: [&str; 3] = ["topic", "partition", "offset"];

/// Returns the offsets by topic and partition.
///
/// # Errors
/// If the text is empty, or has an invalid line or two offsets for one partition.
pub fn parse(text: &str) -> Result<BTreeMap<(String, i32), i64>, String> {
    let mut offsets = BTreeMap::new();
    let mut header = None;
    for (number, line) in (1..).zip(text.lines()) {
        // Topic names contain no separators, quotes or spaces. Spreadsheets also separate with semicolons and tabs.
        let mut fields: Vec<_> = line.split([',', ';', '\t']).map(|field| field.trim().trim_matches('"')).collect();
        while fields.pop_if(|field| field.is_empty()).is_some() {}
        if fields.is_empty() || (number == 1 && line.starts_with("sep=")) {
            continue;
        }

        let position = |name: &str| fields.iter().position(|field| field.eq_ignore_ascii_case(name));
        let has_no_number = fields.iter().all(|field| field.parse::<i64>().is_err());
        if offsets.is_empty() && header.is_none() && has_no_number && position("partition").is_some() {
            header = Some(match COLUMNS.map(position) {
                [Some(topic), Some(partition), Some(offset)] => ([topic, partition, offset], fields.len()),
                _ => ([0, 1, 2], COLUMNS.len()),
            });
            continue;
        }

        let (columns, width) = header.unwrap_or(([0, 1, 2], COLUMNS.len()));
        let [topic, partition, offset] = columns.map(|at| fields.get(at).copied().unwrap_or_default());
        let (Ok(partition @ 0..), Ok(offset @ 0..), true) =
            (partition.parse::<i32>(), offset.parse::<i64>(), fields.len() <= width)
        else {
            return Err(format!("line {number} is invalid: it needs a topic and two whole numbers"));
        };
        if offsets.insert((topic.to_owned(), partition), offset).is_some_and(|earlier| earlier != offset) {
            return Err(format!("line {number} gives {topic}-{partition} a second offset"));
        }
    }

    if offsets.is_empty() { Err("the file has no offsets".to_owned()) } else { Ok(offsets) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreadsheets_give_the_same_offsets() {
        for text in
            ["t,1,7", "t,1,7,,\n", "sep=;\nTopic;Partition;Offset\nt;1;7", "offset,note,topic,partition\n7,x,t,1"]
        {
            assert_eq!(parse(text), Ok([(("t".to_owned(), 1), 7)].into()), "{text}");
        }
        for text in ["t,1,7,000", "t,1", "t,1,7e3", "t,-1,7", "topic,partition,offset\nt,1,7,000"] {
            assert!(parse(text).unwrap_err().contains("is invalid"), "{text}");
        }
    }
}
