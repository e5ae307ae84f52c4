//! Stores the fragments of one upload, and acknowledges them.

use std::time::Duration;

use bytes::Bytes;
use millrace_aws::{Error, Timestamp, Upload};
use millrace_security::encryption::random;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::index::{Entry, NUMBERS_PER_MS};
use crate::ingest::{Action, Ingest};
use crate::matroska::{ErrorId, MediaError};
use crate::service::OpenStream;
use crate::storage::CHUNK_BYTES;

const IDLE_ACK_INTERVAL: Duration = Duration::from_secs(3);
/// An upload ends after 30 seconds without data.
const MAX_IDLE_INTERVALS: u32 = 10;
/// The controller allocates producer ids upward from 0, and never reaches this one.
const MIN_PRODUCER_ID: i64 = 1 << 62;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Ack<'a> {
    event_type: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    fragment_timecode: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fragment_number: Option<String>,
    #[serde(flatten)]
    error: Option<AckError>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct AckError {
    error_id: u32,
    error_code: ErrorId,
    /// AWS has no such field.
    error_message: String,
}

pub struct Writer {
    stream: OpenStream,
    ingest: Ingest,
    acks: mpsc::Sender<Bytes>,
    producer_id: i64,
    next_sequence: i32,
    /// The stream's last fragment, and whether this upload wrote it.
    previous: Option<(Entry, bool)>,
    /// The fragment that is arriving. Its number is 0 between fragments.
    entry: Entry,
    chunk: Vec<u8>,
}

fn storage_failure(error: Error) -> MediaError {
    match error.status {
        404 => ErrorId::StreamNotActive.because("The stream was deleted."),
        _ => ErrorId::ArchivalError.because(format!("The fragment may not have been stored: {}", error.message)),
    }
}

impl Writer {
    pub async fn new(stream: OpenStream, ingest: Ingest, acks: mpsc::Sender<Bytes>) -> Result<Writer, Error> {
        let producer_id = i64::from_be_bytes(random()?) & i64::MAX | MIN_PRODUCER_ID;
        let previous = stream.storage.predecessor().await?.map(|entry| (entry, false));
        Ok(Writer {
            stream,
            ingest,
            acks,
            producer_id,
            next_sequence: 0,
            previous,
            entry: Entry::default(),
            chunk: Vec::new(),
        })
    }

    /// Runs to the end of the upload, or to its first error. `admit` is asked before each fragment.
    pub async fn run(mut self, mut upload: Upload, admit: impl Fn() -> Result<(), MediaError>) {
        if let Err(MediaError { id, message }) = self.receive(&mut upload, admit).await {
            tracing::debug!(stream = self.stream.storage.view.name, ?id, reason = message, "an upload failed");
            let error = AckError { error_id: id as u32, error_code: id, error_message: message };
            let _ = self.acknowledge("ERROR", Some(error)).await;
        }
    }

    async fn receive(
        &mut self,
        upload: &mut Upload,
        admit: impl Fn() -> Result<(), MediaError>,
    ) -> Result<(), MediaError> {
        loop {
            let data = self.next_data(upload).await?;
            match &data {
                Some(bytes) => self.ingest.parser.push(bytes),
                None => self.ingest.parser.finish(),
            }

            let is_last = data.map(drop).is_none();
            while let Some(action) = self.ingest.next_action()? {
                match action {
                    Action::Start(prefix) => {
                        admit()?;
                        self.start(prefix.len());
                        self.store(&prefix).await?;
                    }
                    Action::Store(bytes) => self.store(&bytes).await?,
                    Action::Acknowledge => self.acknowledge("BUFFERING", None).await?,
                    Action::Commit(entry) => self.commit(entry).await?,
                }
            }

            if is_last {
                return Ok(());
            }
        }
    }

    async fn next_data(&mut self, upload: &mut Upload) -> Result<Option<Bytes>, MediaError> {
        for _ in 0..MAX_IDLE_INTERVALS {
            if let Ok(data) = timeout(IDLE_ACK_INTERVAL, upload.next()).await {
                return data.map_err(|error| ErrorId::StreamReadError.because(error.message));
            }
            self.stream.storage.check_exists().map_err(storage_failure)?;
            self.send(&Ack { event_type: "IDLE", fragment_timecode: None, fragment_number: None, error: None }).await?;
        }
        Err(ErrorId::StreamReadError.because("No data arrived for 30 seconds."))
    }

    /// Server timestamps ascend even if this broker's clock is behind that of the previous one.
    fn start(&mut self, cluster_start: usize) {
        let server_ms = Timestamp::now().0.max(self.previous.as_ref().map_or(0, |(entry, _)| entry.server_ms() + 1));
        let number = server_ms * NUMBERS_PER_MS + self.producer_id % NUMBERS_PER_MS;
        self.entry = Entry { number, cluster_start, ..Entry::default() };
    }

    async fn store(&mut self, mut bytes: &[u8]) -> Result<(), MediaError> {
        while !bytes.is_empty() {
            if self.chunk.len() == CHUNK_BYTES {
                self.flush().await?;
            }
            let (fits, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.chunk.len()));
            self.chunk.reserve_exact(CHUNK_BYTES - self.chunk.len());
            self.chunk.extend_from_slice(fits);
            bytes = rest;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), MediaError> {
        let OpenStream { storage, cipher, .. } = &self.stream;
        storage.append_chunk(cipher, &mut self.entry, &self.chunk).await.map_err(storage_failure)?;
        self.chunk.clear();
        Ok(())
    }

    async fn commit(&mut self, media: Entry) -> Result<(), MediaError> {
        self.acknowledge("RECEIVED", None).await?;
        self.flush().await?;
        let Entry { number, cluster_start, bytes, .. } = self.entry;
        let mut entry = Entry { number, cluster_start, bytes, chunks: std::mem::take(&mut self.entry.chunks), ..media };
        if let Some((previous, is_same_upload)) = &self.previous {
            entry.follow(previous, *is_same_upload);
        }
        self.stream.storage.commit(&entry, self.producer_id, self.next_sequence).await.map_err(storage_failure)?;
        self.previous = Some((entry, true));
        self.next_sequence = self.next_sequence.checked_add(1).unwrap_or(0);

        self.acknowledge("PERSISTED", None).await?;
        self.entry = Entry::default();
        Ok(())
    }

    async fn acknowledge(&self, event_type: &str, error: Option<AckError>) -> Result<(), MediaError> {
        let number = Some(self.entry.number).filter(|number| *number > 0);
        let fragment_timecode = number.and(self.ingest.timecode_ms());
        let fragment_number = number.map(|it| it.to_string());
        self.send(&Ack { event_type, fragment_timecode, fragment_number, error }).await
    }

    async fn send(&self, ack: &Ack<'_>) -> Result<(), MediaError> {
        let line = serde_json::to_string(ack).unwrap_or_default() + "\n";
        self.acks.send(line.into()).await.map_err(|_| ErrorId::StreamReadError.because("The client has disconnected."))
    }
}
