//! Decodes a request, runs its handler and encodes the response.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use millrace_core::quotas::Charge;
use millrace_metadata::error::ErrorCode;
use millrace_net::{Outcome, Pending};
use millrace_wire::{CodecError, Frame, WireRequest, WireResponse};

use crate::throttle_time::Throttled;
use crate::{Answer, Cx};

/// Decodes a body and starts its handler; the answer is encoded when the
/// handler is done.
pub(super) fn start<R, S, F>(cx: Cx, body: BytesMut, handle: impl FnOnce(Cx, R) -> F) -> Result<Pending, CodecError>
where
    R: WireRequest,
    S: WireResponse + Throttled,
    F: Future<Output = Answer<S>> + Send + 'static,
{
    let (version, correlation_id) = (cx.header.api_version, cx.header.correlation_id);
    let mut clock = cx.charge.clone().map(Stopwatch::start);
    let request = decode::<R>(&cx, body)?;
    let answer = handle(cx, request);
    clock.as_mut().map(Stopwatch::pause);
    Ok(Box::pin(async move {
        let mut answer = pin!(answer);
        let answer = poll_fn(|cx| match &mut clock {
            None => answer.as_mut().poll(cx),
            Some(clock) => clock.during(|| answer.as_mut().poll(cx)),
        });
        let mut answer = answer.await;
        // Kafka takes no time from clients that want no answer.
        if let (Some(clock), Answer::Send(response)) = (clock, &mut answer) {
            response.throttle(clock.settle(R::KEY));
        }
        let (response, last) = match answer {
            Answer::Send(response) => (response, None),
            Answer::Last(response, why) => (response, Some(why)),
            Answer::Silent => return Outcome::Silent,
            Answer::Close(reason) => return Outcome::Close(reason),
        };
        match (response.encode_frame(R::KEY, version, correlation_id), last) {
            (Ok(frame), None) => Outcome::Send(frame),
            (Ok(frame), Some(why)) => Outcome::Last(frame, why),
            (Err(error), _) => Outcome::Close(error.to_string()),
        }
    }))
}

/// Measures what a handler costs a client that has quotas.
struct Stopwatch {
    charge: Arc<Charge>,
    began: Instant,
    spent: Duration,
}

impl Stopwatch {
    fn start(charge: Arc<Charge>) -> Self {
        Self { charge, began: Instant::now(), spent: Duration::ZERO }
    }

    fn pause(&mut self) {
        self.spent += self.began.elapsed();
    }

    fn during<T>(&mut self, work: impl FnOnce() -> T) -> T {
        self.began = Instant::now();
        let done = work();
        self.pause();
        done
    }

    /// Counts it, and returns what the client is told.
    fn settle(self, api_key: i16) -> i32 {
        self.charge.settle(self.spent, api_key)
    }
}

/// Decodes a body and answers it with an error.
pub(super) fn refuse_with<R, S>(
    cx: &Cx,
    body: BytesMut,
    error: ErrorCode,
    refuse: impl FnOnce(&R, i16, ErrorCode) -> S,
) -> Result<Frame, CodecError>
where
    R: WireRequest,
    S: WireResponse,
{
    let version = cx.header.api_version;
    let request = decode::<R>(cx, body)?;
    refuse(&request, version, error).encode_frame(R::KEY, version, cx.header.correlation_id)
}

fn decode<R: WireRequest>(cx: &Cx, body: BytesMut) -> Result<R, CodecError> {
    let (request, trailing) = R::decode_body(body, cx.header.api_version)?;
    if trailing > 0 {
        tracing::debug!(
            conn = cx.conn.id,
            api_key = cx.header.api_key,
            api_version = cx.header.api_version,
            trailing,
            "bytes follow the request and are ignored"
        );
    }
    Ok(request)
}
