//! `millrace video put`.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use clap::Args;
use millrace_aws_client::Request;
use millrace_aws_model::Operation;
use millrace_aws_model::video::{CreateStreamInput, DescribeStreamInput};
use millrace_video::SPARSE_TRACKS_HEADER;
use millrace_video::matroska::{Event, MediaError, Parser};
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::{Body, Method, Response};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::RECORDED;
use super::endpoint::{Endpoint, EndpointOptions, disconnected};
use super::regroup::Regrouper;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Progress, Summary};
use crate::terminal::DryRun;
use crate::text::visible;
use crate::timestamp::{moment, now_ms};

const READ_BYTES: usize = 64 << 10;
const MAX_QUEUED_FRAGMENTS: usize = 1;

/// Send Matroska to a video stream, and wait until every fragment is stored.
///
/// Frames are regrouped into fragments that start with a keyframe. `ffmpeg -i INPUT -c copy -f matroska -` converts other containers.
#[derive(Debug, Args)]
pub struct Put {
    stream: String,

    /// A Matroska or WebM file, or - for standard input
    file: PathBuf,

    /// Create the stream if it does not exist
    #[arg(long)]
    create: bool,

    /// The retention of a stream that --create makes
    #[arg(long, value_name = "HOURS", default_value_t = 24, requires = "create")]
    retention_hours: u32,

    /// The producer's time at the start of the media [default: now]
    #[arg(long, value_name = "TIME", value_parser = moment)]
    start: Option<i64>,

    #[command(flatten)]
    endpoint: EndpointOptions,

    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, Default, Serialize)]
pub struct Sent {
    stream: String,
    fragments: u64,
    bytes: u64,
    /// Null after a dry run.
    last_fragment: Option<String>,
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Ack {
    event_type: String,
    fragment_number: Option<String>,
    error_id: Option<u32>,
    error_message: Option<String>,
}

/// What the thread that reads the input reports.
#[derive(Default)]
struct Input {
    bytes: AtomicU64,
    /// Set at the end: the number of fragments.
    outcome: OnceLock<Result<u64, String>>,
}

impl Input {
    /// Passes on each fragment, and returns their number. The complete clusters before an error are sent too.
    fn read(&self, source: impl Read, mut send: impl FnMut(Bytes) -> bool) -> Result<u64, String> {
        let mut regrouper = Regrouper::default();
        let mut fragments = 0;
        let mut forward = |complete: Vec<Vec<u8>>| {
            fragments += complete.len() as u64;
            let is_open = complete.into_iter().all(|fragment| send(fragment.into()));
            is_open.then_some(()).ok_or_else(|| "the broker closed the connection".to_owned())
        };
        let parsed = self.parse(source, |event| {
            let mut complete = Vec::new();
            let added = regrouper.add(event, &mut complete);
            forward(complete).and(added.map_err(describe))
        });
        forward(Vec::from_iter(regrouper.finish())).and(parsed)?;
        if fragments > 0 { Ok(fragments) } else { Err("the input has no media".to_owned()) }
    }

    fn parse(&self, mut source: impl Read, mut consume: impl FnMut(Event) -> Result<(), String>) -> Result<(), String> {
        let mut parser = Parser::default();
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let length = source.read(&mut buffer).map_err(|error| format!("cannot read the input: {error}"))?;
            self.bytes.fetch_add(length as u64, Ordering::Relaxed);
            match length {
                0 => parser.finish(),
                _ => parser.push(&buffer[..length]),
            }
            while let Some(event) = parser.next_event().map_err(describe)? {
                consume(event)?;
            }
            if length == 0 {
                return Ok(());
            }
        }
    }
}

fn describe(error: MediaError) -> String {
    format!("error {}: {}", error.id as u32, error.message)
}

impl Put {
    /// The input, and its length if it is known.
    fn open(&self) -> Result<(Box<dyn Read + Send>, u64), Error> {
        if self.file.as_os_str() != "-" {
            let failed =
                |error: io::Error| Error::failed(visible(format!("cannot read {}: {error}", self.file.display())), "");
            let file = File::open(&self.file).map_err(failed)?;
            let length = file.metadata().map_err(failed)?.len();
            return Ok((Box::new(file), length));
        }

        if io::stdin().is_terminal() {
            return Err(Error::usage(
                "standard input is a terminal",
                "Name a file, or pipe Matroska into the command.",
            ));
        }
        Ok((Box::new(io::stdin()), 0))
    }

    async fn upload(
        &self,
        endpoint: &Endpoint,
        source: Box<dyn Read + Send>,
        input: Arc<Input>,
    ) -> Result<Response, Error> {
        if self.create {
            let stream = CreateStreamInput {
                stream_name: self.stream.clone(),
                data_retention_in_hours: Some(self.retention_hours.into()),
                ..Default::default()
            };
            match endpoint.client.call(&stream).await {
                Err(error) if !error.is_in_use() => return Err(endpoint.explain(&error)),
                _ => {}
            }
        }

        let mut headers = HeaderMap::new();
        let start = format!("{:.3}", self.start.unwrap_or_else(now_ms) as f64 / 1000.0);
        for (name, value) in [
            ("x-amzn-stream-name", self.stream.as_str()),
            ("x-amzn-fragment-timecode-type", "RELATIVE"),
            ("x-amzn-producer-start-timestamp", &start),
            (SPARSE_TRACKS_HEADER, "true"),
        ] {
            let invalid = |_| Error::usage("the stream's name is not valid", "Use letters, digits, _, . and -.");
            headers.insert(name, HeaderValue::from_str(value).map_err(invalid)?);
        }

        let (sender, mut pieces) = mpsc::channel(MAX_QUEUED_FRAGMENTS);
        // The outcome is set before the body ends.
        std::thread::spawn(move || input.outcome.set(input.read(source, |piece| sender.blocking_send(piece).is_ok())));

        let body = futures::stream::poll_fn(move |cx| pieces.poll_recv(cx).map(|piece| piece.map(Ok::<_, io::Error>)));
        endpoint
            .send(Request {
                signing_name: CreateStreamInput::SIGNING_NAME,
                method: Method::POST,
                path: "/putMedia".to_owned(),
                headers,
                body: Body::wrap_stream(body),
            })
            .await
    }
}

/// Counts the stored fragments until the response ends.
async fn follow_acks(mut response: Response, input: &Input, total: u64, sent: &mut Sent) -> Result<(), String> {
    let mut progress = Progress::bytes(total);
    let mut text = Vec::new();
    while let Some(bytes) = response.chunk().await.map_err(|error| disconnected(&error).what())? {
        text.extend_from_slice(&bytes);
        while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
            let ack: Ack =
                serde_json::from_slice(&text.drain(..=end).collect::<Vec<_>>()).map_err(|error| error.to_string())?;
            if let Some(id) = ack.error_id {
                return Err(format!("error {id}: {}", ack.error_message.unwrap_or_default()));
            }
            if ack.event_type == "PERSISTED" {
                sent.fragments += 1;
                sent.last_fragment = ack.fragment_number;
            }
        }

        let bytes = input.bytes.load(Ordering::Relaxed);
        progress.note(format!("{} fragments stored, ", sent.fragments), total.max(bytes));
        progress.at(bytes);
    }

    match input.outcome.get() {
        Some(Ok(fragments)) if *fragments == sent.fragments => Ok(()),
        Some(Err(why)) => Err(why.clone()),
        _ => Err("the broker ended the upload".to_owned()),
    }
}

impl Subcommand for Put {
    type Output = Summary<Sent>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace video put door door.mkv --create").given(RECORDED).on(Stage::Video),
        example("ffmpeg -v error -i door.mkv -c copy -f matroska - | millrace video put door -")
            .given(RECORDED)
            .on(Stage::Video),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Sent>, Error> {
        let endpoint = self.endpoint.connect()?;
        let (source, total) = self.open()?;
        let input = Arc::new(Input::default());
        let mut sent = Sent { stream: self.stream.clone(), dry_run: self.dry_run.dry_run, ..Sent::default() };

        if sent.dry_run {
            if !self.create {
                endpoint
                    .call(&DescribeStreamInput { stream_name: Some(self.stream.clone()), stream_arn: None })
                    .await?;
            }
            let input = input.clone();
            let read = tokio::task::spawn_blocking(move || input.read(source, |_| true)).await;
            sent.fragments =
                read.unwrap_or_else(|error| Err(error.to_string())).map_err(|why| Error::failed(visible(why), ""))?;
        } else {
            cx.set_interrupt_message("The fragments that were complete are stored.");
            let response = self.upload(&endpoint, source, input.clone()).await?;
            let acknowledged = follow_acks(response, &input, total, &mut sent).await;
            let stored = match sent.fragments {
                0 => String::new(),
                count => format!("The first {count} fragments are stored."),
            };
            acknowledged.map_err(|why| Error::failed(visible(why), stored))?;
        }

        sent.bytes = input.bytes.load(Ordering::Relaxed);
        let verb = if sent.dry_run { "would be stored" } else { "stored" };
        let line = format!("{} fragments ({} bytes) {verb} in stream {}", sent.fragments, sent.bytes, self.stream);
        Ok(Summary { value: sent, name: self.stream, line })
    }
}
