//! Records out of a file or standard input. A thread reads them, so that a terminal or a slow pipe holds up nothing.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;

use bytes::Bytes;
use clap::ValueEnum;
use millrace_client::{Record, estimated_size};
use tokio::sync::mpsc;

use crate::error::Error;
use crate::records::Line;
use crate::timestamp::now_ms;

/// Bytes of records that one heap holds, and that are written together if so many wait.
const HEAP: usize = 256 * 1024;
const TOGETHER: usize = 4 * 1024 * 1024;
/// Heaps that wait to be written.
const WAITING: usize = 32;
const BUFFER: usize = 256 * 1024;

/// What the input is made of.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Each line is a value.
    #[default]
    Text,
    /// Each line is a record as `consume --format json` prints it.
    Json,
    /// Everything together is one value.
    Raw,
}

/// How lines become records.
#[derive(Debug, Clone)]
pub struct Shape {
    pub format: Format,
    /// What stands between key and value.
    pub separator: Option<String>,
    pub key: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// An empty value is none.
    pub tombstones: bool,
}

/// A record, and the partition that it names.
pub type Draft = (Option<i32>, Record);

/// Records that were there at the same time.
#[derive(Default)]
pub struct Heap {
    pub drafts: Vec<Draft>,
    /// Bytes that the records take.
    size: usize,
    /// Bytes of the input out of which they were made.
    pub read: u64,
}

/// Records as they come in.
pub struct Input {
    heaps: mpsc::Receiver<Result<Heap, Error>>,
    /// What went wrong behind the records that were handed out last.
    failure: Option<Error>,
    /// Bytes of the file; none for a pipe.
    pub length: Option<u64>,
}

impl Input {
    /// Begins to read a file, or standard input.
    pub fn open(file: Option<PathBuf>, shape: Shape) -> Input {
        let length = file.as_ref().and_then(|path| path.metadata().ok()).map(|about| about.len());
        let (sender, heaps) = mpsc::channel(WAITING);
        std::thread::spawn(move || {
            let input: Result<Box<dyn Read>, io::Error> = match &file {
                Some(path) => File::open(path).map(|file| Box::new(file) as Box<dyn Read>),
                None => Ok(Box::new(io::stdin())),
            };
            let name = file.map_or("standard input".to_owned(), |path| path.display().to_string());
            let mut sink = Sink { sender: &sender, heap: Heap::default() };
            let read = input
                .map_err(|error| error.to_string())
                .and_then(|input| shape.read(BufReader::with_capacity(BUFFER, input), &mut sink));
            sink.send();
            if let Err(why) = read {
                // Nobody listens any more if writing failed.
                let _ = sender.blocking_send(Err(Error::failed(format!("{name}: {why}"), "")));
            }
        });
        Input { heaps, failure: None, length: length.filter(|length| *length > 0) }
    }

    /// Everything that waits; none at the end.
    ///
    /// # Errors
    /// If something is no record; what stood before it was handed out already.
    pub async fn next(&mut self) -> Result<Option<Heap>, Error> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let Some(mut heap) = self.heaps.recv().await.transpose()? else { return Ok(None) };
        while heap.size < TOGETHER {
            match self.heaps.try_recv() {
                Ok(Ok(more)) => {
                    heap.drafts.extend(more.drafts);
                    heap.size += more.size;
                    heap.read += more.read;
                }
                Ok(Err(error)) => {
                    self.failure = Some(error);
                    break;
                }
                // Nothing waits, or nothing comes any more.
                Err(_) => break,
            }
        }
        Ok(Some(heap))
    }
}

/// Where the thread puts what it reads.
struct Sink<'a> {
    sender: &'a mpsc::Sender<Result<Heap, Error>>,
    heap: Heap,
}

impl Sink<'_> {
    fn push(&mut self, draft: Draft, read: usize) {
        self.heap.size += estimated_size(&draft.1);
        self.heap.read += read as u64;
        self.heap.drafts.push(draft);
        if self.heap.size > HEAP {
            self.send();
        }
    }

    fn send(&mut self) {
        if !self.heap.drafts.is_empty() {
            // As above.
            let _ = self.sender.blocking_send(Ok(std::mem::take(&mut self.heap)));
        }
    }
}

impl Shape {
    fn read(&self, mut input: BufReader<Box<dyn Read>>, sink: &mut Sink<'_>) -> Result<(), String> {
        if self.format == Format::Raw {
            let mut all = Vec::new();
            input.read_to_end(&mut all).map_err(|error| error.to_string())?;
            let length = all.len();
            sink.push((None, self.record(self.key.clone(), all.into())), length);
            return Ok(());
        }
        for number in 1u64.. {
            let mut line = Vec::new();
            let length = input.read_until(b'\n', &mut line).map_err(|error| error.to_string())?;
            if length == 0 || sink.sender.is_closed() {
                break;
            }
            let line = Bytes::from(line);
            let text = if number == 1 { without_mark(&line)? } else { &line };
            let text = without_end(text);
            if self.format == Format::Text || !text.trim_ascii().is_empty() {
                let draft = self.draft(line.slice_ref(text)).map_err(|why| format!("line {number}: {why}"))?;
                sink.push(draft, length);
            }
            // Whoever types, or pipes a log that grows, sees each line written.
            if !input.buffer().contains(&b'\n') {
                sink.send();
            }
        }
        Ok(())
    }

    fn draft(&self, line: Bytes) -> Result<Draft, String> {
        if self.format == Format::Json {
            let line: Line = serde_json::from_slice(&line)
                .map_err(|error| error.to_string().replace(" at line 1 column ", " at column "))?;
            let partition = line.partition;
            let mut record = line.record(now_ms())?;
            record.key = record.key.or_else(|| self.key.clone());
            record.headers.extend(self.headers.iter().cloned());
            return Ok((partition, record));
        }
        let Some(separator) = self.separator.as_ref().map(String::as_bytes) else {
            return Ok((None, self.record(self.key.clone(), line)));
        };
        let at = line.windows(separator.len()).position(|window| window == separator);
        let at = at.ok_or_else(|| format!("has no {:?} between key and value", String::from_utf8_lossy(separator)))?;
        Ok((None, self.record(Some(line.slice(..at)), line.slice(at + separator.len()..))))
    }

    fn record(&self, key: Option<Bytes>, value: Bytes) -> Record {
        let value = Some(value).filter(|value| !(self.tombstones && value.is_empty()));
        Record { offset: 0, timestamp: now_ms(), key, value, headers: self.headers.clone() }
    }
}

/// The byte order mark that editors put before the first line is no part of a record.
fn without_mark(line: &[u8]) -> Result<&[u8], &'static str> {
    match line {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err("is UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`"),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => Ok(rest),
    }
}

/// Lines may end as on Windows, as for `kafka-console-producer.sh`.
fn without_end(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r\n").or_else(|| line.strip_suffix(b"\n")).unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_end_at_the_first_separator() {
        let shape = Shape {
            format: Format::Text,
            separator: Some("::".into()),
            key: None,
            headers: Vec::new(),
            tombstones: true,
        };
        let read = |line: &'static str| shape.draft(line.into()).map(|(_, record)| (record.key, record.value));
        assert_eq!(read("a::b::c"), Ok((Some("a".into()), Some("b::c".into()))));
        assert_eq!(read("a::"), Ok((Some("a".into()), None)));
        assert!(read("a:b").unwrap_err().contains("between key and value"));
    }
}
