//! Reads records from a file or standard input on a thread, so that slow input does not block the runtime.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;

use bytes::Bytes;
use clap::ValueEnum;
use millrace_client::{Record, estimated_size};
use millrace_formats::Part;
use tokio::sync::mpsc;

use super::encoding::PartEncoder;
use crate::error::Error;
use crate::records::Line;
use crate::timestamp::now_ms;

/// The record bytes per chunk, which is also the most that are produced together.
const CHUNK_BYTES: usize = 256 * 1024;
const MAX_WRITE_BYTES: usize = 4 * 1024 * 1024;
/// The capacity of the chunk queue.
const QUEUED_CHUNKS: usize = 32;
/// As much as the main thread has, because the reading thread also encodes nested records.
const STACK_BYTES: usize = 8 << 20;
const BUFFER: usize = 256 * 1024;

/// The input format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// One value per line.
    #[default]
    Text,
    /// One record per line, as printed by `consume --format json`.
    Json,
    /// The whole input is one value.
    Raw,
}

/// Options for parsing lines into records.
pub struct LineOptions {
    pub format: Format,
    /// Separates key and value.
    pub separator: Option<String>,
    pub key: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// Treat an empty value as null.
    pub tombstones: bool,
    pub key_encoder: Option<PartEncoder>,
    pub value_encoder: Option<PartEncoder>,
}

/// A record and its explicit partition, if any.
pub type InputRecord = (Option<i32>, Record);

/// Records that were available at the same time.
#[derive(Default)]
pub struct Chunk {
    pub drafts: Vec<InputRecord>,
    /// The records' size in bytes.
    size: usize,
    /// The input bytes consumed for them.
    pub read: u64,
}

/// A stream of input records.
pub struct Input {
    chunks: mpsc::Receiver<Result<Chunk, Error>>,
    /// An error that follows the records returned last.
    failure: Option<Error>,
    /// The file size; `None` for a pipe.
    pub length: Option<u64>,
}

impl Input {
    /// Starts reading a file or standard input.
    pub fn open(file: Option<PathBuf>, shape: LineOptions) -> Input {
        let length = file.as_ref().and_then(|path| path.metadata().ok()).map(|about| about.len());
        let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
        let started = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
            let input: Result<Box<dyn Read>, io::Error> = match &file {
                Some(path) => File::open(path).map(|file| Box::new(file) as Box<dyn Read>),
                None => Ok(Box::new(io::stdin())),
            };
            let name = file.map_or("standard input".to_owned(), |path| path.display().to_string());
            let mut sink = Sink { sender: &sender, chunk: Chunk::default() };
            let read = input
                .map_err(|error| error.to_string())
                .and_then(|input| shape.read(BufReader::with_capacity(BUFFER, input), &mut sink));
            sink.send();
            if let Err(why) = read {
                // The receiver is gone if producing failed.
                let _ = sender.blocking_send(Err(Error::failed(format!("{name}: {why}"), "")));
            }
        });

        let failure = started.err().map(|error| Error::failed(format!("failed to start a thread: {error}"), ""));
        Input { chunks, failure, length: length.filter(|length| *length > 0) }
    }

    /// Returns the queued records, or `None` at the end.
    ///
    /// # Errors
    /// On invalid input, after all earlier records were returned.
    pub async fn next(&mut self) -> Result<Option<Chunk>, Error> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let Some(mut chunk) = self.chunks.recv().await.transpose()? else { return Ok(None) };

        while chunk.size < MAX_WRITE_BYTES {
            match self.chunks.try_recv() {
                Ok(Ok(more)) => {
                    chunk.drafts.extend(more.drafts);
                    chunk.size += more.size;
                    chunk.read += more.read;
                }
                Ok(Err(error)) => {
                    self.failure = Some(error);
                    break;
                }
                // The queue is empty or closed.
                Err(_) => break,
            }
        }

        Ok(Some(chunk))
    }
}

/// Collects the reader thread's records.
struct Sink<'a> {
    sender: &'a mpsc::Sender<Result<Chunk, Error>>,
    chunk: Chunk,
}

impl Sink<'_> {
    fn push(&mut self, draft: InputRecord, read: usize) {
        self.chunk.size += estimated_size(&draft.1);
        self.chunk.read += read as u64;
        self.chunk.drafts.push(draft);
        if self.chunk.size > CHUNK_BYTES {
            self.send();
        }
    }

    fn send(&mut self) {
        if !self.chunk.drafts.is_empty() {
            // The receiver is gone if producing failed.
            let _ = self.sender.blocking_send(Ok(std::mem::take(&mut self.chunk)));
        }
    }
}

impl LineOptions {
    fn read(&self, mut input: BufReader<Box<dyn Read>>, sink: &mut Sink<'_>) -> Result<(), String> {
        if self.format == Format::Raw {
            let mut all = Vec::new();
            input.read_to_end(&mut all).map_err(|error| error.to_string())?;
            let length = all.len();
            sink.push(self.encode((None, self.record(self.key.clone(), all.into())))?, length);
            return Ok(());
        }

        let mut first_blank = None;
        let mut mentioned_cr = false;
        for number in 1u64.. {
            let mut line = Vec::new();
            let length = input.read_until(b'\n', &mut line).map_err(|error| error.to_string())?;
            if length == 0 || sink.sender.is_closed() {
                break;
            }

            let line = Bytes::from(line);
            let text = if number == 1 { strip_bom(&line)? } else { &line };
            let text = strip_line_ending(text);
            let is_blank = text.trim_ascii().is_empty();
            if self.format == Format::Text && text.contains(&b'\r') && !std::mem::replace(&mut mentioned_cr, true) {
                eprintln!(
                    "millrace: line {number} has a CR, which stays in the record; to split there, pipe through tr '\\r' '\\n'"
                );
            }

            if is_blank && self.separator.is_some() && self.draft(line.slice_ref(text)).is_err() {
                // Blank lines are an error only before another record.
                first_blank = first_blank.or((self.format == Format::Text).then_some(number));
            } else if let Some(blank) = first_blank {
                return self.draft(Bytes::new()).map(drop).map_err(|why| format!("line {blank}: {why}"));
            } else if !is_blank || self.is_record(text) {
                let draft = self.draft(line.slice_ref(text)).and_then(|draft| self.encode(draft));
                sink.push(draft.map_err(|why| format!("line {number}: {why}"))?, length);
            }

            // Flush when input pauses, so that typed or tailed lines are produced promptly.
            if !input.buffer().contains(&b'\n') {
                sink.send();
            }
        }

        Ok(())
    }

    fn draft(&self, line: Bytes) -> Result<InputRecord, String> {
        if self.format == Format::Json {
            // `serde_json` offers the cause only as text that includes the position.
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

    /// For a blank line.
    fn is_record(&self, line: &[u8]) -> bool {
        let is_value = self.value_encoder.as_ref().is_none_or(PartEncoder::takes_blank_text);
        self.format == Format::Text && (is_value || self.separator.is_some() || (self.tombstones && line.is_empty()))
    }

    fn encode(&self, mut draft: InputRecord) -> Result<InputRecord, String> {
        let Record { key, value, headers, .. } = &mut draft.1;
        for (part, encoder, data) in [(Part::Key, &self.key_encoder, key), (Part::Value, &self.value_encoder, value)] {
            if let (Some(encoder), Some(data)) = (encoder, data) {
                *data = encoder.encode(data).map_err(|error| format!("{}: {error}", part.name()))?.into();
                // A consumer would prefer the id of a copied header to the new one.
                headers.retain(|(name, _)| name != part.header());
            }
        }
        Ok(draft)
    }

    fn record(&self, key: Option<Bytes>, value: Bytes) -> Record {
        let value = Some(value).filter(|value| !(self.tombstones && value.is_empty()));
        Record { offset: 0, timestamp: now_ms(), key, value, headers: self.headers.clone() }
    }
}

/// Strips the byte order mark that some editors put before the first line.
fn strip_bom(line: &[u8]) -> Result<&[u8], &'static str> {
    match line {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err("is UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`"),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => Ok(rest),
    }
}

/// Strips LF or CRLF, as `kafka-console-producer.sh` does.
fn strip_line_ending(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r\n").or_else(|| line.strip_suffix(b"\n")).unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_end_at_the_first_separator() {
        let shape = LineOptions {
            format: Format::Text,
            separator: Some("::".into()),
            key: None,
            headers: Vec::new(),
            tombstones: true,
            key_encoder: None,
            value_encoder: None,
        };
        let read = |line: &'static str| shape.draft(line.into()).map(|(_, record)| (record.key, record.value));
        assert_eq!(read("a::b::c"), Ok((Some("a".into()), Some("b::c".into()))));
        assert_eq!(read("a::"), Ok((Some("a".into()), None)));
        assert!(read("a:b").unwrap_err().contains("between key and value"));
    }
}
