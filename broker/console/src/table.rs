//! Filters, sorts and pages a list on the server, so that a page's size does not grow with the cluster.

use std::cmp::Ordering;

use millrace_admin::error::Error;
use serde::Serialize;
use serde_json::Value;

use crate::params::Params;

const ROWS_PER_PAGE: usize = 100;

#[derive(Serialize)]
pub struct Table {
    pub rows: Vec<Value>,
    /// Rows before and after filtering.
    all: usize,
    matching: usize,
    /// From 1.
    page: usize,
    pages: usize,
    /// A column, preceded by `-` if descending.
    sort: String,
}

impl Table {
    /// Applies the query fields `q`, which matches any text column, `sort` and `page`.
    pub fn new(mut rows: Vec<Value>, params: &Params, default_sort: &str) -> Result<Table, Error> {
        let all = rows.len();
        if let Some(wanted) = params.get("q").map(str::to_lowercase) {
            rows.retain(|row| row.as_object().is_some_and(|row| row.values().any(|cell| contains(cell, &wanted))));
        }

        let sort = params.get("sort").unwrap_or(default_sort);
        match sort.strip_prefix('-') {
            Some(column) => rows.sort_by(|a, b| compare(&b[column], &a[column])),
            None => rows.sort_by(|a, b| compare(&a[sort], &b[sort])),
        }

        let matching = rows.len();
        let pages = rows.len().div_ceil(ROWS_PER_PAGE).max(1);
        let page = params.number("page")?.unwrap_or(1_usize).clamp(1, pages);
        let rows = rows.into_iter().skip((page - 1) * ROWS_PER_PAGE).take(ROWS_PER_PAGE).collect();
        Ok(Table { rows, all, matching, page, pages, sort: sort.to_owned() })
    }
}

/// `wanted` is in lower case.
fn contains(cell: &Value, wanted: &str) -> bool {
    match cell {
        Value::String(text) => text.to_lowercase().contains(wanted),
        Value::Array(items) => items.iter().any(|item| contains(item, wanted)),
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
