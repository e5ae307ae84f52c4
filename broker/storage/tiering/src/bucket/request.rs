//! The time limits and errors of requests.

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::{self, BoxStream};
use millrace_http_client::root_cause;
use millrace_metadata::config::hide_url_credentials;
use object_store::{Error, GetResult};

use super::api::RequestError;

/// A request may make no progress for this long, and for the time that its bytes take at the minimum rate.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
pub const MIN_BYTES_PER_SECOND: u64 = 256 << 10;
/// How much of an error response a message quotes.
const MAX_MESSAGE_BYTES: usize = 600;

pub fn failed(error: Error) -> RequestError {
    let cause = root_cause(&error);
    let mut message = error.to_string();
    if !message.contains(&cause) {
        message = format!("{message}: {cause}");
    }

    // S3 responds with 400 if it cannot use an object's key.
    let has_unusable_key = message.contains("<Code>KMS.") && !message.contains("<Code>KMS.Throttling");

    let words: Vec<_> = message.split_whitespace().map(hide_url_credentials).collect();
    let message = words.join(" ");
    let message = message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned();
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => RequestError::Denied(message),
        _ if has_unusable_key => RequestError::Denied(message),
        _ => RequestError::Unavailable(message),
    }
}

pub fn time_limit(bytes: u64) -> Duration {
    REQUEST_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND)
}

pub async fn within<T>(limit: Duration, request: impl Future<Output = T>) -> Result<T, RequestError> {
    tokio::time::timeout(limit, request).await.map_err(|_| timed_out(limit))
}

pub fn timed_out(waited: Duration) -> RequestError {
    RequestError::Unavailable(format!("the bucket did not respond within {} s", waited.as_secs()))
}

/// The body of a response from S3. Each part restarts the time limit.
pub fn download(response: GetResult) -> BoxStream<'static, Result<Bytes, RequestError>> {
    let limit = time_limit(response.range.end - response.range.start);
    Box::pin(stream::try_unfold(response.into_stream(), move |mut parts| async move {
        let part = within(limit, parts.try_next()).await?.map_err(failed)?;
        Ok(part.map(|part| (part, parts)))
    }))
}
