//! A request body as it arrives.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{BoxStream, Peekable};
use futures::{StreamExt, TryStreamExt};
use http_body::Body;
use http_body_util::BodyExt;
use millrace_http::Pace;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::error::Error;
use crate::quotas::Charge;
use crate::row::Traffic;

/// A refused request's body is read and discarded for this long. A client that is still sending would otherwise see a
/// connection reset instead of the error.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the response is delayed for a client that has sent `Expect: 100-continue` and no data yet.
const CONTINUE_TIMEOUT: Duration = Duration::from_millis(100);

type Data = Peekable<BoxStream<'static, Result<Bytes, Error>>>;

/// Dropping it before its end discards the rest in the background.
pub struct Upload {
    /// `None` after the end or an error.
    data: Option<Data>,
    pub(crate) declared_bytes: Option<usize>,
}

pub(crate) fn incomplete() -> Error {
    Error::new("RequestTimeoutException", "The request body is incomplete.").with_status(408)
}

impl Upload {
    pub(crate) fn new(body: impl Body<Data = Bytes> + Send + 'static) -> Upload {
        let declared_bytes = body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        Upload { data: Some(body.into_data_stream().map_err(|_| incomplete()).boxed().peekable()), declared_bytes }
    }

    /// `None` at the regular end, and an error if the client has disconnected. Cancellation loses no data.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let Some(data) = &mut self.data else { return Ok(None) };
        let next = data.next().await.transpose();
        if !matches!(next, Ok(Some(_))) {
            self.data = None;
        }
        next
    }

    /// hyper sends `100 Continue` only if the body is polled before the response begins.
    pub(crate) async fn send_continue(&mut self) {
        if let Some(data) = &mut self.data {
            let _ = timeout(CONTINUE_TIMEOUT, Pin::new(data).peek()).await;
        }
    }

    /// Reads no faster than the user's quota allows.
    pub(crate) fn throttled(mut self, charge: Arc<Charge>) -> Upload {
        self.data = self.data.take().map(|data| charge.throttle(Traffic::Produce, Pace::default(), data).peekable());
        self
    }

    /// Leaves the rest unread.
    pub(crate) fn abandon(mut self) {
        self.data = None;
    }

    pub(crate) async fn discard(mut self) {
        if let Some(data) = self.data.take() {
            discard(data).await;
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some((data, runtime)) = self.data.take().zip(Handle::try_current().ok()) {
            runtime.spawn(discard(data));
        }
    }
}

async fn discard(mut data: Data) {
    let _ = timeout(DISCARD_TIMEOUT, async { while let Some(Ok(_)) = data.next().await {} }).await;
}
