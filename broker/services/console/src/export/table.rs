//! Exports the table of any page. The columns are the fields of its rows.

use std::collections::BTreeSet;

use millrace_admin::error::Error;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{File, FileType, MAX_FILE_BYTES, csv};
use crate::context::Cx;
use crate::params::invalid;
use crate::reply::{Problem, Reply};

/// These columns identify a row, so they come first. The others are sorted by name.
const LEADING_COLUMNS: [&str; 6] = ["id", "principal", "name", "topic", "partition", "key"];

#[derive(Deserialize)]
struct Page {
    table: Rows,
    /// Why rows are missing.
    #[serde(default)]
    problems: Vec<Problem>,
}

#[derive(Deserialize)]
struct Rows {
    rows: Vec<Map<String, Value>>,
}

/// `values` are those of the page `name`.
pub async fn export(cx: &Cx<'_>, name: &str, values: Value, kind: FileType) -> Result<Reply, Error> {
    let page = Page::deserialize(values).map_err(|_| invalid("export", "this page has no table"))?;
    if let Some(problem) = page.problems.first() {
        return Err(Error::failed(format!("The table is incomplete: {}", problem.what), &problem.remedy));
    }

    let rows = page.table.rows;
    let names: BTreeSet<&str> = rows.iter().flat_map(Map::keys).map(String::as_str).collect();
    let mut columns = Vec::from_iter(names);
    columns.sort_by_key(|column| LEADING_COLUMNS.iter().position(|first| first == column).unwrap_or(usize::MAX));

    let mut file = File::new(cx, kind).await?;
    if kind == FileType::Csv {
        file.push(&columns.join(","));
    }
    for row in &rows {
        let line = match kind {
            FileType::JsonLines => serde_json::to_string(row).unwrap_or_default(),
            FileType::Csv => columns.iter().map(|column| cell(row.get(*column))).collect::<Vec<_>>().join(","),
        };
        if !file.push(&line) {
            let what = format!("The table has more than the {} MiB of an export.", MAX_FILE_BYTES >> 20);
            return Err(Error::usage(what, "Filter it, or use the millrace command with `-o json`."));
        }
    }
    Ok(file.download(name))
}

fn cell(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => csv::text(text),
        Some(plain @ (Value::Bool(_) | Value::Number(_))) => plain.to_string(),
        Some(nested @ (Value::Array(_) | Value::Object(_))) => csv::json(nested),
    }
}
