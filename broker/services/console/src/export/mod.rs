//! Exports records and tables as JSON lines or CSV.

mod csv;
pub mod records;
pub mod table;

use millrace_admin::error::Error;
use millrace_http::Reservation;

use crate::context::Cx;
use crate::params::{Params, invalid};
use crate::reply::Reply;

const MAX_FILE_BYTES: usize = 16 << 20;
/// For the files of all users, until they are sent.
pub const MEMORY_BYTES: usize = 4 * MAX_FILE_BYTES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileType {
    JsonLines,
    Csv,
}

impl FileType {
    /// From the field `export`.
    pub fn of(params: &Params) -> Result<Option<FileType>, Error> {
        match params.get("export") {
            None => Ok(None),
            Some("jsonl") => Ok(Some(FileType::JsonLines)),
            Some("csv") => Ok(Some(FileType::Csv)),
            Some(_) => Err(invalid("export", "must be jsonl or csv")),
        }
    }
}

/// A file of at most [`MAX_FILE_BYTES`].
struct File {
    kind: FileType,
    bytes: Vec<u8>,
    memory: Reservation,
}

impl File {
    async fn new(cx: &Cx<'_>, kind: FileType) -> Result<File, Error> {
        let memory = cx.exports.reserve(&cx.holder, MAX_FILE_BYTES).await;
        let memory =
            memory.map_err(|_| Error::failed("Other exports use the console's memory.", "Try again later."))?;
        Ok(File { kind, bytes: Vec::new(), memory })
    }

    /// Returns false if the line does not fit.
    fn push(&mut self, line: &str) -> bool {
        let ending = if self.kind == FileType::Csv { "\r\n" } else { "\n" };
        let fits = self.bytes.len() + line.len() + ending.len() <= MAX_FILE_BYTES;
        if fits {
            self.bytes.extend(line.as_bytes());
            self.bytes.extend(ending.as_bytes());
        }
        fits
    }

    /// `name` must be safe in a header and as a file name.
    fn download(self, name: &str) -> Reply {
        let extension = if self.kind == FileType::Csv { "csv" } else { "jsonl" };
        Reply::Download { file_name: format!("{name}.{extension}"), bytes: self.memory.attach(self.bytes) }
    }
}
