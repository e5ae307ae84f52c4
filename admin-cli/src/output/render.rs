//! What a verb tells. It is one typed value; tables, JSON, YAML and names all follow from it.

use std::fmt::{Display, Write as _};
use std::fs::File;
use std::io::{self, IsTerminal, Write as _};
use std::os::fd::AsFd;

use clap::ValueEnum;
use serde::Serialize;
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

use super::table::{Look, table};
use super::{Cell, Row};
use crate::error::{Error, Exit};
use crate::text::{visible, visible_lines};

/// What a verb tells. Its JSON is an interface: names in `snake_case`, numbers as numbers, times in milliseconds since
/// 1970, nothing as `null`; fields are added and never change their meaning.
pub trait Answer: Serialize {
    /// For a person.
    fn page(&self, page: &mut Page);

    /// What the answer is about, for `-o name`.
    fn names(&self) -> Vec<String>;

    /// Whether there is nothing to tell, in any format.
    fn is_silent(&self) -> bool {
        false
    }
}

/// A list is a table, and an array in JSON.
impl<R: Row> Answer for Vec<R> {
    fn page(&self, page: &mut Page) {
        page.table(self);
    }

    fn names(&self) -> Vec<String> {
        self.iter().map(Row::name).collect()
    }
}

/// Several things that are told one after the other; an array in JSON, even if it is one.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Each<T>(pub Vec<T>);

impl<T: Answer> Answer for Each<T> {
    fn page(&self, page: &mut Page) {
        self.0.iter().for_each(|one| one.page(page));
    }

    fn names(&self) -> Vec<String> {
        self.0.iter().flat_map(Answer::names).collect()
    }
}

/// Of a verb that writes to standard output by itself.
#[derive(Debug, Serialize)]
pub struct Silent;

impl Answer for Silent {
    fn page(&self, _: &mut Page) {}

    fn names(&self) -> Vec<String> {
        Vec::new()
    }

    fn is_silent(&self) -> bool {
        true
    }
}

/// The text for a person, from top to bottom.
pub struct Page {
    look: Look,
    text: String,
}

impl Page {
    /// One line.
    pub fn say(&mut self, line: impl Display) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "{}", visible(line.to_string()));
    }

    /// An empty line, except at the top.
    pub fn gap(&mut self) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
    }

    /// Names with their values, one under the other.
    pub fn facts<const N: usize>(&mut self, facts: [(&str, Cell); N]) {
        let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        for (name, value) in facts {
            let _ = writeln!(self.text, "{name:<width$} {}", value.show(self.look));
        }
    }

    /// One line for each row, under the headings.
    pub fn table<R: Row>(&mut self, rows: &[R]) {
        self.text.push_str(&table(rows, self.look));
    }
}

/// Formats of answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For a person.
    #[default]
    Table,
    /// The same with all columns.
    Wide,
    Json,
    Yaml,
    /// Names alone, one a line.
    Name,
}

/// Where answers go, and how they look.
#[derive(Debug, Clone, Copy)]
pub struct Output {
    pub format: Format,
    look: Look,
}

impl Output {
    /// Colors need a terminal, and nobody who objects (no-color.org).
    pub fn new(format: Format, no_color: bool) -> Output {
        let terminal = io::stdout().is_terminal();
        let objection = no_color || std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let width = if terminal { comfy_table::Table::new().width() } else { None };
        Output { format, look: Look { wide: format == Format::Wide, color: terminal && !objection, width } }
    }

    /// The text of an answer.
    pub fn render(&self, answer: &impl Answer) -> Result<String, Error> {
        let unwritable = |error: String| Error::failed(format!("the answer cannot be written: {error}"), "");
        match self.format {
            Format::Table | Format::Wide => {
                let mut page = Page { look: self.look, text: String::new() };
                answer.page(&mut page);
                Ok(page.text)
            }
            Format::Json => serde_json::to_string_pretty(answer)
                .map(|text| text + "\n")
                .map_err(|error| unwritable(error.to_string())),
            Format::Yaml => serde_saphyr::to_string(answer).map_err(|error| unwritable(error.to_string())),
            Format::Name => Ok(answer.names().into_iter().map(|name| visible(name) + "\n").collect()),
        }
    }
}

/// Writes to standard output. A reader that has seen enough is no error.
pub fn print(text: &str) -> Result<(), Error> {
    emit(text.as_bytes()).map(|_| ())
}

/// Writes to standard output; whether anybody still reads it.
pub fn emit(bytes: &[u8]) -> Result<bool, Error> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Error::failed(format!("cannot write to standard output: {error}"), "")),
    }
}

/// Waits until nobody reads standard output any more: the other end of a pipe is closed.
pub async fn unread() {
    // Nothing is written with it, so that it need not be prepared for that.
    let pipe = io::stdout().as_fd().try_clone_to_owned().and_then(Sender::from_owned_fd_unchecked);
    match pipe {
        Ok(pipe) => drop(pipe.ready(Interest::ERROR).await),
        // A file is always there.
        Err(_) => std::future::pending().await,
    }
}

/// Whether standard output goes into a file, and not to somebody who reads along.
pub fn is_saved() -> bool {
    let out = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    out.and_then(|file| file.metadata()).is_ok_and(|about| about.is_file())
}

/// Says on standard error what went wrong, and returns what the exit code should say.
pub fn complain(error: &Error) -> Exit {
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
    fn every_format_follows_from_the_same_value() {
        let topics = vec![Topic { name: "orders", leader: Some(2) }, Topic { name: "007", leader: None }];
        let shown = |format| Output { format, look: Look::default() }.render(&topics).unwrap();
        assert_eq!(shown(Format::Table), "TOPIC   LEADER\norders       2\n007          -\n");
        assert_eq!(shown(Format::Name), "orders\n007\n");
        let json: serde_json::Value = serde_json::from_str(&shown(Format::Json)).unwrap();
        assert_eq!(json, serde_json::json!([{"name": "orders", "leader": 2}, {"name": "007", "leader": null}]));
        // A name that looks like a number stays a name.
        let yaml: serde_json::Value = serde_saphyr::from_str(&shown(Format::Yaml)).unwrap();
        assert_eq!(yaml, json);
    }
}
