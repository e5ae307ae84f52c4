//! Renders a subcommand's typed result as a table, JSON, YAML or names.

use std::fmt::{Display, Write as _};
use std::fs::File;
use std::io::{self, IsTerminal, Write as _};
use std::os::fd::AsFd;

use clap::ValueEnum;
use serde::Serialize;
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

use super::table::{DisplayOptions, table};
use super::{Cell, Row};
use crate::error::{Error, Exit};
use crate::text::{visible, visible_lines};

/// A subcommand's result. Its JSON is a stable interface: `snake_case` names, numbers as numbers, times in epoch
/// milliseconds, and `null` for missing values. Fields may be added but never change meaning.
pub trait Render: Serialize {
    /// Renders the human-readable form.
    fn page(&self, page: &mut Page);

    /// The names that `-o name` prints.
    fn names(&self) -> Vec<String>;

    /// Whether to print nothing in any format.
    fn is_silent(&self) -> bool {
        false
    }
}

/// A list is a table, and an array in JSON.
impl<R: Row> Render for Vec<R> {
    fn page(&self, page: &mut Page) {
        page.table(self);
    }

    fn names(&self) -> Vec<String> {
        self.iter().map(Row::name).collect()
    }
}

/// Several results rendered in sequence. Always an array in JSON.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Each<T>(pub Vec<T>);

impl<T: Render> Render for Each<T> {
    fn page(&self, page: &mut Page) {
        for one in self.0.iter() {
            one.page(page);
        }
    }

    fn names(&self) -> Vec<String> {
        self.0.iter().flat_map(Render::names).collect()
    }
}

/// A result whose human-readable form is one line. JSON and YAML show only the value.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Summary<T> {
    pub value: T,
    #[serde(skip)]
    pub name: String,
    #[serde(skip)]
    pub line: String,
}

impl<T: Serialize> Render for Summary<T> {
    fn page(&self, page: &mut Page) {
        page.line(&self.line);
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

/// The result of a subcommand that writes to standard output itself.
#[derive(Debug, Serialize)]
pub struct Silent;

impl Render for Silent {
    fn page(&self, _: &mut Page) {}

    fn names(&self) -> Vec<String> {
        Vec::new()
    }

    fn is_silent(&self) -> bool {
        true
    }
}

/// A builder for human-readable output.
pub struct Page {
    display: DisplayOptions,
    text: String,
}

impl Page {
    /// Adds a line.
    pub fn line(&mut self, line: impl Display) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "{}", visible(line.to_string()));
    }

    /// Adds an empty line, except at the top.
    pub fn gap(&mut self) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
    }

    /// Adds aligned name-value pairs.
    pub fn fields<const N: usize>(&mut self, fields: [(&str, Cell); N]) {
        let width = fields.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        for (name, value) in fields {
            let _ = writeln!(self.text, "{name:<width$} {}", value.show(self.display));
        }
    }

    /// Adds a table with headings.
    pub fn table<R: Row>(&mut self, rows: &[R]) {
        self.text.push_str(&table(rows, self.display));
    }

    /// Adds a table, unless it has no rows.
    pub fn rows<R: Row>(&mut self, rows: &[R]) {
        if !rows.is_empty() {
            self.table(rows);
        }
    }

    /// Adds an empty line and a table, unless it has no rows.
    pub fn section<R: Row>(&mut self, rows: &[R]) {
        if !rows.is_empty() {
            self.gap();
            self.table(rows);
        }
    }
}

/// The output format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A human-readable table.
    #[default]
    Table,
    /// A table with all columns.
    Wide,
    Json,
    Yaml,
    /// Only names, one per line.
    Name,
}

/// Renders results to standard output.
#[derive(Debug, Clone, Copy)]
pub struct Output {
    pub format: Format,
    display: DisplayOptions,
}

impl Output {
    /// Enables colors on a terminal unless they are disabled (no-color.org).
    pub fn new(format: Format, no_color: bool) -> Output {
        let terminal = io::stdout().is_terminal();
        let disabled = no_color || std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let width = if terminal { comfy_table::Table::new().width() } else { None };
        Output { format, display: DisplayOptions { wide: format == Format::Wide, color: terminal && !disabled, width } }
    }

    pub fn render(&self, result: &impl Render) -> Result<String, Error> {
        let unwritable = |error: String| Error::failed(format!("failed to serialize the output: {error}"), "");
        match self.format {
            Format::Table | Format::Wide => {
                let mut page = Page { display: self.display, text: String::new() };
                result.page(&mut page);
                Ok(page.text)
            }
            Format::Json => serde_json::to_string_pretty(result)
                .map(|text| text + "\n")
                .map_err(|error| unwritable(error.to_string())),
            Format::Yaml => serde_saphyr::to_string(result).map_err(|error| unwritable(error.to_string())),
            Format::Name => Ok(result.names().into_iter().map(|name| visible(name) + "\n").collect()),
        }
    }
}

/// Writes to standard output. A closed pipe is not an error.
pub fn print(text: &str) -> Result<(), Error> {
    emit(text.as_bytes()).map(|_| ())
}

/// Writes to standard output, and returns whether it is still open.
pub fn emit(bytes: &[u8]) -> Result<bool, Error> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Error::failed(format!("cannot write to standard output: {error}"), "")),
    }
}

/// Waits until the reader closes the standard output pipe.
pub async fn unread() {
    // The descriptor is only polled, so it need not be non-blocking.
    let pipe = io::stdout().as_fd().try_clone_to_owned().and_then(Sender::from_owned_fd_unchecked);
    match pipe {
        Ok(pipe) => drop(pipe.ready(Interest::ERROR).await),
        // A file never closes.
        Err(_) => std::future::pending().await,
    }
}

/// Whether standard output is redirected to a file.
pub fn is_redirected_to_file() -> bool {
    let out = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    out.and_then(|file| file.metadata()).is_ok_and(|about| about.is_file())
}

/// Prints a warning to standard error.
pub fn warn(warning: &str) {
    eprintln!("millrace: warning: {}", visible_lines(warning));
}

/// Prints the error to standard error and returns its exit code.
pub fn report_error(error: &Error) -> Exit {
    eprintln!("millrace: {}", visible_lines(&error.to_string()));
    error.exit()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Columns;

    #[derive(Serialize)]
    struct Topic {
        name: &'static str,
        leader: Option<i32>,
    }

    impl Row for Topic {
        fn columns(columns: &mut Columns<Self>) {
            columns.text("TOPIC", |topic| topic.name);
            columns.number("LEADER", |topic| topic.leader);
        }

        fn name(&self) -> String {
            self.name.to_owned()
        }
    }

    #[test]
    fn all_formats_render_the_same_value() {
        let topics = vec![Topic { name: "orders", leader: Some(2) }, Topic { name: "007", leader: None }];
        let shown = |format| Output { format, display: DisplayOptions::default() }.render(&topics).unwrap();
        assert_eq!(shown(Format::Table), "TOPIC   LEADER\norders       2\n007          -\n");
        assert_eq!(shown(Format::Name), "orders\n007\n");
        let json: serde_json::Value = serde_json::from_str(&shown(Format::Json)).unwrap();
        assert_eq!(json, serde_json::json!([{"name": "orders", "leader": 2}, {"name": "007", "leader": null}]));
        // A numeric-looking name stays a string.
        let yaml: serde_json::Value = serde_saphyr::from_str(&shown(Format::Yaml)).unwrap();
        assert_eq!(yaml, json);
    }
}
