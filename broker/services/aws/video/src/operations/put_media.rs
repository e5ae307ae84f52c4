//! PutMedia.

use std::sync::Arc;

use futures::{StreamExt, stream};
use millrace_aws::{Call, Error, Response, Timestamp, streaming_response};
use millrace_security::Operation;
use serde_json::Value;
use tokio::sync::mpsc;

use super::lookup::{StreamRef, authorize};
use crate::ingest::{Ingest, SPARSE_TRACKS_HEADER};
use crate::matroska::ErrorId;
use crate::service::Video;
use crate::writer::Writer;

const TIMECODE_TYPE: &str = "x-amzn-fragment-timecode-type";
const PRODUCER_START: &str = "x-amzn-producer-start-timestamp";
/// The year 2286.
const MAX_START_MS: i64 = 10_000_000_000_000;
/// An upload waits once this many acknowledgements are unread.
const MAX_QUEUED_ACKS: usize = 16;

/// The producer timestamp of the timecode 0.
fn origin_ms(call: &Call) -> Result<i64, Error> {
    match (call.header(TIMECODE_TYPE), call.header(PRODUCER_START)) {
        (Some("ABSOLUTE"), _) => Ok(0),
        (Some("RELATIVE"), None) => Ok(Timestamp::now().0),
        (Some("RELATIVE"), Some(start)) => {
            // The Java client sends ISO 8601.
            let value = start.parse::<f64>().map_or_else(|_| Value::from(start), Value::from);
            let start = serde_json::from_value::<Timestamp>(value).ok().filter(|at| (0..MAX_START_MS).contains(&at.0));
            let invalid = format!("{PRODUCER_START} must be a number of seconds since 1970, or a time in ISO 8601.");
            Ok(start.ok_or_else(|| Error::invalid_argument(invalid))?.0)
        }
        _ => Err(Error::invalid_argument(format!("{TIMECODE_TYPE} must be ABSOLUTE or RELATIVE."))),
    }
}

pub async fn put_media(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let target = StreamRef { name: call.header("x-amzn-stream-name"), arn: call.header("x-amzn-stream-arn") };
    let stream = video.open(target.authorize(&video, &call, Operation::Write).await?, call.holder())?;
    let ingest = Ingest::new(origin_ms(&call)?, call.header(SPARSE_TRACKS_HEADER) == Some("true"));
    let view = stream.storage.view.clone();
    let permit = video.connect(&stream)?;
    let (sender, mut acks) = mpsc::channel(MAX_QUEUED_ACKS);
    let writer = Writer::new(stream, ingest, sender).await?;
    let upload = call.upload()?;

    tokio::spawn(async move {
        // An upload can outlast its user's permission.
        let admit = || {
            authorize(&call, &view, Operation::Write)
                .map_err(|error| ErrorId::KmsKeyAccessDenied.because(error.message))
        };
        video.stop.run_until_cancelled(writer.run(upload, admit)).await;
        drop(permit);
    });

    Ok(streaming_response("application/json", stream::poll_fn(move |cx| acks.poll_recv(cx)).map(Ok)))
}
