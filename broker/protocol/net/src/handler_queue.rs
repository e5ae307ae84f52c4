//! The running handlers of one connection, in request order.
//!
//! Only Produce requests overlap, and a Produce handler that does not hold the connection only waits for its outcome. It
//! is therefore enough to poll the first handler and the one that holds. `FuturesOrdered` would wake its own task after each
//! such poll, and the runtime then wakes a second thread.

use std::collections::VecDeque;
use std::future::ready;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};

use crate::connection_state::Outcome;
use crate::request_memory::Reservation;
use crate::service::Pending;

struct Handler {
    work: Pending,
    /// The memory of the request, until the response is queued.
    _reservation: Option<Reservation>,
}

impl Handler {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Outcome> {
        let polled = catch_unwind(AssertUnwindSafe(|| self.work.as_mut().poll(cx)));
        polled.unwrap_or(Poll::Ready(Outcome::Panicked))
    }
}

#[derive(Default)]
pub(crate) struct HandlerQueue(VecDeque<Handler>);

impl HandlerQueue {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub(crate) fn push(&mut self, work: Pending, reservation: Option<Reservation>) {
        self.0.push_back(Handler { work, _reservation: reservation });
    }

    pub(crate) fn push_done(&mut self, outcome: Outcome) {
        self.push(Box::pin(ready(outcome)), None);
    }

    /// Lets the last handler work out of turn, also while the send queue is full. Call it while the connection is held.
    pub(crate) fn poll_last(&mut self, cx: &mut Context<'_>) {
        if let Some(last) = self.0.back_mut()
            && let Poll::Ready(outcome) = last.poll(cx)
        {
            last.work = Box::pin(ready(outcome));
        }
    }

    /// Removes the first handler and returns its outcome, if it has one.
    pub(crate) fn poll_first(&mut self, cx: &mut Context<'_>) -> Option<Outcome> {
        let Poll::Ready(outcome) = self.0.front_mut()?.poll(cx) else { return None };
        self.0.pop_front();
        Some(outcome)
    }
}
