//! A response body that reports how fast its client reads.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;

use crate::peer::Pace;

/// hyper asks for the next frame when it has room, so small frames show the client's progress.
const FRAME_BYTES: usize = 128 << 10;

type BoxError = Box<dyn Error + Send + Sync>;

pub type ResponseBody = UnsyncBoxBody<Bytes, BoxError>;

pub fn response_body<B>(body: B) -> ResponseBody
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    body.map_err(Into::into).boxed_unsync()
}

pub(crate) struct PacedBody {
    body: ResponseBody,
    /// The unsent part of the current frame.
    rest: Bytes,
    pace: Pace,
}

impl PacedBody {
    pub fn new(body: ResponseBody, pace: Pace) -> PacedBody {
        pace.advance(0);
        PacedBody { body, rest: Bytes::new(), pace }
    }
}

impl Body for PacedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.rest.is_empty() {
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) if frame.is_data() => self.rest = frame.into_data().unwrap_or_default(),
                Poll::Ready(other) => {
                    self.pace.advance(0);
                    return Poll::Ready(other);
                }
                Poll::Pending => {
                    self.pace.pause();
                    return Poll::Pending;
                }
            }
        }

        let length = self.rest.len().min(FRAME_BYTES);
        self.pace.advance(length);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map(|bytes| SizeHint::with_exact(bytes + self.rest.len() as u64)).unwrap_or_default()
    }
}
