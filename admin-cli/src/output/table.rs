//! Renders typed rows as tables that are readable on screen and easy to split in a pipe.

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Color, ContentArrangement, Table};
use serde::Serialize;

use crate::text::{byte_size, list, visible};

/// Display options.
#[derive(Debug, Clone, Copy, Default)]
pub struct DisplayOptions {
    /// Show all columns.
    pub wide: bool,
    pub color: bool,
    /// The terminal width; `None` for unlimited.
    pub width: Option<u16>,
}

/// A value that renders as one table row.
pub trait Row: Serialize + Sized {
    /// Defines the columns, most important first.
    fn columns(columns: &mut Columns<Self>);

    /// What `-o name` prints: by default the first column.
    fn name(&self) -> String {
        let mut columns = Columns(Vec::new());
        Self::columns(&mut columns);
        columns.0.first().map(|column| (column.cell)(self).text).unwrap_or_default()
    }
}

/// The columns of a table of `R`.
pub struct Columns<R>(Vec<Column<R>>);

pub struct Column<R> {
    heading: &'static str,
    number: bool,
    wide: bool,
    cell: Box<dyn Fn(&R) -> Cell>,
}

impl<R> Columns<R> {
    /// Adds a text column.
    pub fn text<C: Into<Cell>>(&mut self, heading: &'static str, cell: impl Fn(&R) -> C + 'static) -> &mut Column<R> {
        self.0.push(Column { heading, number: false, wide: false, cell: Box::new(move |row| cell(row).into()) });
        let last = self.0.len() - 1;
        &mut self.0[last]
    }

    /// Adds a right-aligned numeric column.
    pub fn number<C: Into<Cell>>(&mut self, heading: &'static str, cell: impl Fn(&R) -> C + 'static) -> &mut Column<R> {
        let column = self.text(heading, cell);
        column.number = true;
        column
    }
}

impl<R> Column<R> {
    /// Shown with `-o wide` only.
    pub fn wide(&mut self) {
        self.wide = true;
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cell {
    text: String,
    tone: Tone,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Tone {
    #[default]
    Plain,
    Good,
    Warning,
    Bad,
}

impl Cell {
    /// Styled as healthy.
    pub fn good(text: impl Into<String>) -> Cell {
        Cell { text: text.into(), tone: Tone::Good }
    }

    /// Styled as a warning.
    pub fn warning(text: impl Into<String>) -> Cell {
        Cell { text: text.into(), tone: Tone::Warning }
    }

    /// Styled as an error.
    pub fn bad(text: impl Into<String>) -> Cell {
        Cell { text: text.into(), tone: Tone::Bad }
    }

    /// Renders the cell outside a table.
    pub fn show(&self, display: DisplayOptions) -> String {
        use clap::builder::styling::AnsiColor;
        let text = visible(self.text.clone());
        let color = match self.tone {
            Tone::Good => AnsiColor::Green,
            Tone::Warning => AnsiColor::Yellow,
            Tone::Bad => AnsiColor::Red,
            Tone::Plain => return text,
        };
        let style = color.on_default();
        if display.color { format!("{style}{text}{style:#}") } else { text }
    }

    /// Formats a size in human-readable units.
    pub fn bytes(bytes: u64) -> Cell {
        byte_size(bytes).into()
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Cell {
        let text = if text.is_empty() { "-".to_owned() } else { text };
        Cell { text, tone: Tone::Plain }
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        text.to_owned().into()
    }
}

impl From<bool> for Cell {
    fn from(yes: bool) -> Cell {
        if yes { "yes" } else { "no" }.into()
    }
}

/// `None` renders as a dash.
impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Cell {
        value.map_or_else(|| "-".into(), Into::into)
    }
}

/// Comma-separated IDs.
impl From<Vec<i32>> for Cell {
    fn from(ids: Vec<i32>) -> Cell {
        list(ids).into()
    }
}

macro_rules! numbers {
    ($($number:ty)*) => {
        $(impl From<$number> for Cell {
            fn from(number: $number) -> Cell {
                number.to_string().into()
            }
        })*
    };
}

numbers!(i16 i32 i64 u16 u32 u64 usize);

/// Formats one indented line per item, escaping control characters.
pub fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| format!("\n  {}", visible(item.to_string()))).collect()
}

/// Renders rows as a table with headings.
pub fn table<R: Row>(rows: &[R], display: DisplayOptions) -> String {
    let mut columns = Columns(Vec::new());
    R::columns(&mut columns);
    let columns: Vec<Column<R>> = columns.0.into_iter().filter(|column| display.wide || !column.wide).collect();
    let mut table = Table::new();
    table.load_style(NOTHING);
    match display.width {
        Some(width) => table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width),
        None => table.set_content_arrangement(ContentArrangement::Disabled),
    };
    if display.color {
        table.enforce_styling();
    }
    table.set_header(columns.iter().map(|column| place(column, column.heading.into(), display)));
    for row in rows {
        table.add_row(columns.iter().map(|column| place(column, (column.cell)(row), display)));
    }
    if let Some(first) = table.column_mut(0) {
        first.set_padding((0, 1));
    }

    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

fn place<R>(column: &Column<R>, cell: Cell, display: DisplayOptions) -> comfy_table::Cell {
    let mut placed = comfy_table::Cell::new_owned(visible(cell.text));
    if column.number {
        placed = placed.set_alignment(CellAlignment::Right);
    }
    match cell.tone {
        Tone::Good if display.color => placed.fg(Color::Green),
        Tone::Warning if display.color => placed.fg(Color::Yellow),
        Tone::Bad if display.color => placed.fg(Color::Red),
        Tone::Plain | Tone::Good | Tone::Warning | Tone::Bad => placed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Topic(&'static str, i32);

    impl Row for Topic {
        fn columns(columns: &mut Columns<Self>) {
            columns.text("TOPIC", |topic| topic.0);
            columns.number("PARTITIONS", |topic| topic.1);
            columns.text("STATE", |_| Cell::good("ok")).wide();
        }

        fn name(&self) -> String {
            self.0.to_owned()
        }
    }

    const TOPICS: [Topic; 2] = [Topic("orders", 12), Topic("a", 3)];

    #[test]
    fn columns_line_up_and_lines_end_without_blanks() {
        let shown = table(&TOPICS, DisplayOptions::default());
        assert_eq!(shown, "TOPIC   PARTITIONS\norders          12\na                3\n");
    }

    #[test]
    fn wide_shows_all_columns_and_color_is_optional() {
        let display = DisplayOptions { wide: true, ..DisplayOptions::default() };
        assert!(table(&TOPICS, display).contains("a                3  ok\n"));
        assert!(table(&TOPICS, DisplayOptions { color: true, ..display }).contains("\u{1b}["));
    }

    #[test]
    fn no_line_is_longer_than_the_terminal() {
        let rows = [Topic("a-topic-with-a-long-name-that-does-not-fit", 12)];
        let shown = table(&rows, DisplayOptions { width: Some(30), ..DisplayOptions::default() });
        assert!(shown.lines().all(|line| line.chars().count() <= 30), "{shown}");
    }
}
