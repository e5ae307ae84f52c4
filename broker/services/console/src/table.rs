//! Filters, sorts and pages a list on the server, so that a page's size does not grow with the cluster.

use std::cmp::Ordering;

use millrace_admin::error::Error;
use serde::Serialize;
use serde_json::Value;

use crate::params::Params;
use crate::templates::to_values;
use crate::visible;

const ROWS_PER_PAGE: usize = 100;
const MAX_EXPORTED_ROWS: usize = 20_000;

#[derive(Serialize)]
pub struct Table<Row> {
    pub rows: Vec<Row>,
    #[serde(flatten)]
    view: View,
}

/// Which part of a list a page shows.
#[derive(Serialize)]
struct View {
    /// Rows before and after filtering.
    all: usize,
    matching: usize,
    /// From 1.
    page: usize,
    pages: usize,
    /// A column, preceded by `-` if descending.
    sort: String,
    /// The positions of the shown rows in the whole list.
    #[serde(skip)]
    shown: Vec<usize>,
}

/// A page that consists of one table.
#[derive(Serialize)]
pub struct TablePage<Row> {
    pub table: Table<Row>,
}

impl<Row: Serialize> Table<Row> {
    /// Applies the query fields `q`, which matches any text column, `sort` and `page`. The columns are the fields of
    /// `Row`. With `export`, one page has all matching rows.
    pub fn new(rows: Vec<Row>, params: &Params, default_sort: &str) -> Result<Table<Row>, Error> {
        let columns: Vec<Value> = rows.iter().map(to_values).collect();
        let view = View::new(&columns, params, default_sort)?;

        let mut rows: Vec<Option<Row>> = rows.into_iter().map(Some).collect();
        let rows = view.shown.iter().filter_map(|position| rows[*position].take()).collect();
        Ok(Table { rows, view })
    }
}

impl View {
    fn new(rows: &[Value], params: &Params, default_sort: &str) -> Result<View, Error> {
        let mut positions: Vec<usize> = (0..rows.len()).collect();
        if let Some(wanted) = params.get("q").map(str::to_lowercase) {
            positions.retain(|position| contains(&rows[*position], &wanted));
        }

        let sort = params.get("sort").unwrap_or(default_sort);
        match sort.strip_prefix('-') {
            Some(column) => positions.sort_by(|a, b| compare(&rows[*b][column], &rows[*a][column])),
            None => positions.sort_by(|a, b| compare(&rows[*a][sort], &rows[*b][sort])),
        }

        let matching = positions.len();
        let is_export = params.get("export").is_some();
        if is_export && matching > MAX_EXPORTED_ROWS {
            let what = format!("The table has {matching} rows, and an export at most {MAX_EXPORTED_ROWS}.");
            return Err(Error::usage(what, "Filter it, or use the millrace command with `-o json`."));
        }

        let per_page = if is_export { MAX_EXPORTED_ROWS } else { ROWS_PER_PAGE };
        let pages = matching.div_ceil(per_page).max(1);
        let page = params.number("page")?.unwrap_or(1_usize).clamp(1, pages);
        let shown = positions.into_iter().skip((page - 1) * per_page).take(per_page).collect();
        Ok(View { all: rows.len(), matching, page, pages, sort: sort.to_owned(), shown })
    }
}

/// `wanted` is in lower case. It may have the escapes that the page shows.
fn contains(cell: &Value, wanted: &str) -> bool {
    match cell {
        Value::String(text) => [text, &visible::name(text)].iter().any(|it| it.to_lowercase().contains(wanted)),
        Value::Array(items) => items.iter().any(|item| contains(item, wanted)),
        Value::Object(columns) => columns.values().any(|column| contains(column, wanted)),
        _ => false,
    }
}

/// Unknown values come first.
fn compare(a: &Value, b: &Value) -> Ordering {
    let fraction = |value: &Value| value.as_f64().unwrap_or(f64::NEG_INFINITY);
    a.as_str()
        .cmp(&b.as_str())
        .then_with(|| fraction(a).total_cmp(&fraction(b)))
        .then_with(|| a.as_i64().cmp(&b.as_i64()))
}
