//! Prints rows as they arrive, as a table or as JSON lines.

use console::measure_text_width;
use millrace_manager::analytics::Columns;
use serde::Serialize;

use crate::error::Error;
use crate::output::emit;
use crate::text::visible;

/// Buffered rows are printed when their text reaches this size.
const MAX_PENDING_BYTES: usize = 256 * 1024;
/// A wider value shifts the rest of its row, but does not widen the column.
const MAX_COLUMN_WIDTH: usize = 60;

#[derive(Serialize)]
struct PlanLine<'a> {
    plan: &'a str,
}

pub struct Printer {
    json: bool,
    changelog: bool,
    /// The table's header, until it is printed.
    header: Option<Vec<String>>,
    widths: Vec<usize>,
    rows: Vec<Vec<String>>,
    /// The size of `rows`.
    row_bytes: usize,
    text: String,
    has_printed: bool,
    is_open: bool,
}

impl Printer {
    pub fn new(json: bool) -> Printer {
        Printer {
            json,
            changelog: false,
            header: None,
            widths: Vec::new(),
            rows: Vec::new(),
            row_bytes: 0,
            text: String::new(),
            has_printed: false,
            is_open: true,
        }
    }

    /// Whether standard output still has a reader.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    pub fn start(&mut self, columns: Columns) {
        self.changelog = columns.changelog;
        if !self.json {
            let names = columns.changelog.then(|| "op".to_owned()).into_iter().chain(columns.names);
            let header: Vec<String> = names.map(visible).collect();
            self.widths = vec![0; header.len()];
            self.header = Some(header);
            self.text.push_str(if self.has_printed { "\n" } else { "" });
        }
    }

    pub fn row(&mut self, change: &str, json: &str) -> Result<(), Error> {
        if !self.json {
            let cells: Vec<String> =
                serde_json::from_str(json).map_err(|error| Error::failed(error.to_string(), ""))?;
            let cells = self.changelog.then(|| change.to_owned()).into_iter().chain(cells);
            self.rows.push(cells.map(visible).collect());
            self.row_bytes += json.len();
        } else if let Some(fields) = json.strip_prefix('{').filter(|_| change != "+I") {
            self.text.extend(["{\"_op\":\"", change, "\",", fields, "\n"]);
        } else {
            self.text.extend([json, "\n"]);
        }

        if self.row_bytes + self.text.len() >= MAX_PENDING_BYTES { self.flush() } else { Ok(()) }
    }

    pub fn plan(&mut self, plan: &str) -> Result<(), Error> {
        if self.json {
            let line =
                serde_json::to_string(&PlanLine { plan }).map_err(|error| Error::failed(error.to_string(), ""))?;
            self.text.extend([line, "\n".to_owned()]);
        } else {
            self.text.extend(plan.lines().map(|line| visible(line.to_owned()) + "\n"));
        }
        self.flush()
    }

    /// Prints the rest of a result, and the header even without rows.
    pub fn end(&mut self) -> Result<(), Error> {
        self.lay_out();
        self.flush()
    }

    /// Prints the buffered rows of an endless result. Other results wait for more rows, so that their columns align.
    pub fn flush_changes(&mut self) -> Result<(), Error> {
        if self.changelog || self.json { self.flush() } else { Ok(()) }
    }

    pub fn flush(&mut self) -> Result<(), Error> {
        if !self.rows.is_empty() {
            self.lay_out();
        }
        if !self.text.is_empty() {
            self.is_open = emit(std::mem::take(&mut self.text).as_bytes())?;
            self.has_printed = true;
        }
        Ok(())
    }

    fn lay_out(&mut self) {
        let rows: Vec<Vec<String>> = self.header.take().into_iter().chain(self.rows.drain(..)).collect();
        for (column, cell) in rows.iter().flat_map(|row| row.iter().enumerate()) {
            self.widths[column] = self.widths[column].max(measure_text_width(cell).min(MAX_COLUMN_WIDTH));
        }

        for row in &rows {
            let mut padding = 0;
            for (cell, width) in row.iter().zip(&self.widths) {
                self.text.extend([&" ".repeat(padding), cell.as_str()]);
                padding = width.saturating_sub(measure_text_width(cell)) + 2;
            }
            self.text.push('\n');
        }

        self.row_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(changelog: bool) -> Columns {
        Columns { names: vec!["item".into(), "n".into()], changelog }
    }

    #[test]
    fn a_table_aligns_and_escapes_its_cells() {
        let mut printer = Printer::new(false);
        printer.start(columns(true));
        printer.row("+I", r#"["a\u001b", "1"]"#).unwrap();
        printer.row("-U", r#"["b", "22"]"#).unwrap();
        printer.lay_out();
        assert_eq!(printer.text, "op  item     n\n+I  a\\u{1b}  1\n-U  b        22\n");
    }

    #[test]
    fn json_marks_the_changes_that_are_not_inserts() {
        let mut printer = Printer::new(true);
        printer.start(columns(true));
        printer.row("+I", r#"{"n":1}"#).unwrap();
        printer.row("-U", r#"{"n":1}"#).unwrap();
        assert_eq!(printer.text, "{\"n\":1}\n{\"_op\":\"-U\",\"n\":1}\n");
    }
}
