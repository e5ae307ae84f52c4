//! One task per client connection reads frames, runs their handlers and writes responses in request order.
//!
//! The task polls its own handlers, so a response that is ready at once needs no thread switch or wake-up.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::io::poll_read_buf;
use tokio_util::sync::WaitForCancellationFutureOwned;

use crate::close_reason::CloseReason;
use crate::connection_state::{Conn, Outcome};
use crate::frame_reader::{FrameReader, Next, check};
use crate::handler_queue::HandlerQueue;
use crate::min_rate::Progress;
use crate::options::{
    COALESCE_BYTES, MAX_IN_FLIGHT, MAX_UNSENT, POLL_TIME, SCRATCH_BYTES, SEND_QUEUE_HIGH_BYTES, UNAUTHENTICATED_BYTES,
};
use crate::request_memory::{PendingReservation, Reservation};
use crate::request_timing::RequestTimer;
use crate::send_queue::SendQueue;
use crate::service::{Dispatched, Service};
use crate::shared::Shared;

thread_local! {
    /// One read buffer per worker thread, used only inside one poll.
    static SCRATCH: std::cell::RefCell<Box<[u8]>> =
        std::cell::RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice());
}

/// Releases the memory accounted to unsent responses.
impl<IO, S: Service> Drop for Connection<IO, S> {
    fn drop(&mut self) {
        let unwritten = self.send_queue.memory();
        self.shared.service.answer_memory().remove(unwritten);
    }
}

/// A future that serves one connection and resolves when it closes.
pub struct Connection<IO, S: Service> {
    io: IO,
    conn: Arc<Conn>,
    shared: Arc<Shared<S>>,
    reader: FrameReader,
    /// Bytes read past the end of the current frame.
    leftover: Bytes,
    reserving: Option<PendingReservation>,
    reservation: Option<Reservation>,
    running: HandlerQueue,
    /// Whether all running requests allow pipelining.
    overlapping: bool,
    send_queue: SendQueue,
    /// Whether all written bytes reached the socket. TLS buffers what the socket does not accept.
    flushed: bool,
    draining: Option<(CloseReason, Instant)>,
    activity: Instant,
    /// The latest clock sample, and the time of the latest read.
    now: Instant,
    arrived: Instant,
    timings: RequestTimer,
    auth_deadline: Instant,
    /// Progress of the frame being read.
    progress: Option<Progress>,
    write_began: Option<Instant>,
    timer: Pin<Box<Sleep>>,
    shutdown: Pin<Box<WaitForCancellationFutureOwned>>,
    registered: bool,
    /// Whether the latest read was skipped because of a quota.
    muted: bool,
    /// Whether a read in this poll found the socket empty.
    socket_drained: bool,
}

impl<IO, S> Connection<IO, S>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: Service,
{
    pub fn new(io: IO, conn: Arc<Conn>, shared: Arc<Shared<S>>) -> Self {
        conn.accept_deferred();

        let now = Instant::now();
        let times = shared.times;
        let first_check = if conn.is_authenticated() { times.idle } else { times.idle.min(times.auth) };
        Self {
            io,
            conn,
            timer: Box::pin(sleep_until(now + first_check)),
            auth_deadline: now + times.auth,
            shutdown: Box::pin(shared.shutdown.clone().cancelled_owned()),
            shared,
            reader: FrameReader::default(),
            leftover: Bytes::new(),
            reserving: None,
            reservation: None,
            running: HandlerQueue::default(),
            overlapping: false,
            send_queue: SendQueue::default(),
            flushed: true,
            draining: None,
            activity: now,
            now,
            arrived: now,
            timings: RequestTimer::default(),
            progress: None,
            write_began: None,
            registered: false,
            muted: false,
            socket_drained: false,
        }
    }

    pub fn conn(&self) -> &Arc<Conn> {
        &self.conn
    }

    /// Sends TLS `close_notify` if the socket accepts it at once, so that the client can rule out truncation.
    pub async fn send_close_notify(&mut self) {
        let _ = std::future::poll_fn(|cx| Poll::Ready(Pin::new(&mut self.io).poll_shutdown(cx))).await;
    }

    fn poll_all(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        let began = Instant::now();
        self.now = began;
        self.socket_drained = false;

        let mut coalesced = 0;
        loop {
            let mut progress = self.poll_handlers(cx)?;
            if self.draining.is_none() {
                progress |= self.poll_request(cx)?;
            }

            // Coalesce the responses to buffered requests into one write.
            coalesced += 1;
            let must_yield = progress && self.sample_clock() - began > POLL_TIME;
            let small = coalesced < MAX_IN_FLIGHT && self.send_queue.bytes() < COALESCE_BYTES;
            if progress && small && !must_yield {
                continue;
            }

            coalesced = 0;
            if !(self.poll_send(cx)? || progress) {
                return Ok(());
            }
            if must_yield || self.now - began > POLL_TIME {
                cx.waker().wake_by_ref();
                return Ok(());
            }
        }
    }

    /// Reads the clock and timestamps all events since the previous sample.
    fn sample_clock(&mut self) -> Instant {
        self.now = Instant::now();
        self.timings.sample_clock(self.now);
        if self.send_queue.is_empty() {
            self.count_written(0);
        }
        self.now
    }

    fn count_written(&mut self, bytes: usize) {
        let service = &self.shared.service;
        let conn = &self.conn;
        self.timings.on_written(bytes, self.now, |timing| service.served(conn, &timing));
    }

    /// Moves finished responses to the send queue, up to its limit.
    fn poll_handlers(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        if self.conn.is_held() {
            self.running.poll_last(cx);
        }

        let mut progress = false;
        while self.send_queue.bytes() < self.send_queue_limit()
            && let Some(outcome) = self.running.poll_first(cx)
        {
            self.complete(outcome)?;
            progress = true;
        }
        Ok(progress)
    }

    fn complete(&mut self, outcome: Outcome) -> Result<(), CloseReason> {
        match outcome {
            Outcome::Send(frame) => {
                self.timings.respond(frame.len());
                let before = self.send_queue.memory();
                self.send_queue.push(frame);
                self.shared.service.answer_memory().add(self.send_queue.memory() - before);
                Ok(())
            }
            Outcome::Last(frame, reason) => {
                self.complete(Outcome::Send(frame))?;
                self.close(CloseReason::Refused(reason))
            }
            Outcome::Silent => {
                self.timings.respond(0);
                Ok(())
            }
            Outcome::Close(reason) => self.close(CloseReason::Refused(reason)),
            Outcome::Panicked => self.close(CloseReason::Panic("a request handler panicked")),
        }
    }

    /// Closes the connection after the queued responses are written.
    fn close(&mut self, reason: CloseReason) -> Result<(), CloseReason> {
        self.running = HandlerQueue::default();
        if self.is_written() {
            return Err(reason);
        }
        self.drain(reason);
        Ok(())
    }

    fn is_written(&self) -> bool {
        self.send_queue.is_empty() && self.flushed
    }

    /// Whether no request is in flight or partly received.
    fn is_idle(&self) -> bool {
        let idle = self.running.is_empty() && self.is_written();
        idle && self.socket_drained && self.leftover.is_empty() && !self.reader.is_partial()
    }

    /// Stops reading requests. The connection closes once those in flight have their responses.
    fn drain(&mut self, reason: CloseReason) {
        if self.draining.is_none() {
            let deadline = Instant::now() + self.shared.times.drain;
            self.draining = Some((reason, deadline));
            self.leftover = Bytes::new();
            self.reserving = None;
            if self.timer.deadline() > deadline {
                self.timer.as_mut().reset(deadline);
            }
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let mut sent = 0;
        while !self.send_queue.is_empty() {
            // One step at a time, so that the caller can yield.
            if self.send_queue.starts_deferred() && (sent > 0 || !self.poll_deferred(cx)?) {
                break;
            }

            match self.send_queue.poll_write(cx, &mut self.io) {
                Poll::Ready(Ok(written)) => {
                    sent += written;
                    self.flushed = false;
                    self.write_began = None;
                    self.shared.service.answer_memory().remove(written);
                    self.shared.stats.bytes_out.fetch_add(written as u64, Ordering::Relaxed);
                }
                Poll::Ready(Err(error)) => return Err(CloseReason::Io(error)),
                Poll::Pending => {
                    self.write_began.get_or_insert_with(Instant::now);
                    break;
                }
            }
        }

        if self.send_queue.is_empty() && !self.flushed {
            self.poll_flush(cx)?;
        }

        if sent > 0 {
            self.activity = Instant::now();
            self.now = self.activity;
            self.count_written(sent);
        }
        Ok(sent > 0)
    }

    /// Whether the next step of a response has been read.
    fn poll_deferred(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let before = self.send_queue.memory();
        match self.send_queue.poll_read_deferred(cx) {
            Poll::Ready(Ok(())) => {
                let memory = self.shared.service.answer_memory();
                memory.add(self.send_queue.memory());
                memory.remove(before);
                Ok(true)
            }
            Poll::Ready(Err(error)) => Err(CloseReason::Refused(format!("cannot complete a response: {error}"))),
            Poll::Pending => Ok(false),
        }
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        match Pin::new(&mut self.io).poll_flush(cx) {
            Poll::Ready(Ok(())) => {
                self.flushed = true;
                self.write_began = None;
            }
            Poll::Ready(Err(error)) => return Err(CloseReason::Io(error)),
            Poll::Pending => {
                self.write_began.get_or_insert_with(Instant::now);
            }
        }
        Ok(())
    }

    /// Limit on queued response bytes. It is lower before authentication and while the broker's response memory is
    /// full.
    fn send_queue_limit(&self) -> usize {
        match self.conn.is_authenticated() {
            false => UNAUTHENTICATED_BYTES,
            true if self.shared.service.answer_memory().is_full() => COALESCE_BYTES,
            true => SEND_QUEUE_HIGH_BYTES,
        }
    }

    /// Whether backpressure stops further reads.
    fn is_full(&self) -> bool {
        self.send_queue.bytes() >= self.send_queue_limit()
            || self.running.len() >= MAX_IN_FLIGHT
            || self.timings.len() >= MAX_UNSENT
    }

    /// Reads at most one frame and starts its handler.
    fn poll_request(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        if self.is_full() {
            return Ok(false);
        }

        self.muted = self.conn.mute.left_ms() > 0;
        if self.muted {
            return Ok(false);
        }

        let mut progress = false;
        loop {
            let moved = match self.reader.next() {
                Next::Scratch(max) => self.poll_scratch(cx, max)?,
                Next::Body(max) => self.poll_body(cx, max)?,
                Next::Memory(bytes) => self.poll_memory(cx, bytes)?,
                Next::Complete => {
                    let key = self.reader.api_key().unwrap_or(-1);
                    let overlaps = self.shared.service.frame_rule(key).overlaps;
                    let may_overlap = overlaps && self.overlapping && !self.conn.is_held();
                    let may_start = self.running.is_empty() || may_overlap;
                    if !may_start {
                        return Ok(progress);
                    }
                    self.overlapping = overlaps;
                    self.start()?;
                    return Ok(true);
                }
            };
            if !moved || self.draining.is_some() {
                return Ok(progress);
            }
            progress = true;
        }
    }

    /// Maximum frame size, which is lower before authentication.
    fn frame_limit(&self) -> usize {
        let Shared { max_request_bytes, max_login_bytes, .. } = *self.shared;
        if self.conn.is_authenticated() { max_request_bytes } else { max_request_bytes.min(max_login_bytes) }
    }

    /// Feeds the reader from the leftover bytes or, if there are none, from the socket.
    fn poll_scratch(&mut self, cx: &mut Context<'_>, max: usize) -> Result<bool, CloseReason> {
        let limit = self.frame_limit();
        let max = if self.conn.is_authenticated() { max } else { max.min(UNAUTHENTICATED_BYTES) };
        if !self.leftover.is_empty() {
            let mut input = &self.leftover[..];
            self.reader.feed(&mut input, limit).map_err(refused)?;
            let left = input.len();
            self.leftover.advance(self.leftover.len() - left);
            if left == 0 {
                self.leftover = Bytes::new();
            }
            self.after_bytes()?;
            return Ok(true);
        }

        let read = SCRATCH.with_borrow_mut(|scratch| {
            let mut buf = ReadBuf::new(&mut scratch[..max]);
            match Pin::new(&mut self.io).poll_read(cx, &mut buf) {
                Poll::Pending => return Ok(None),
                Poll::Ready(Err(error)) => return Err(CloseReason::Io(error)),
                Poll::Ready(Ok(())) => {}
            }

            let mut input = buf.filled();
            let read = input.len();
            if read > 0 {
                self.reader.feed(&mut input, limit).map_err(refused)?;
                if !input.is_empty() {
                    self.leftover = Bytes::copy_from_slice(input);
                }
            }
            Ok(Some(read))
        })?;

        self.after_read(read)
    }

    /// Reads directly into the buffer of a large frame.
    fn poll_body(&mut self, cx: &mut Context<'_>, max: usize) -> Result<bool, CloseReason> {
        if !self.leftover.is_empty() {
            return self.poll_scratch(cx, max);
        }
        let mut body = bytes::BufMut::limit(self.reader.body_mut(), max);
        let read = match poll_read_buf(Pin::new(&mut self.io), cx, &mut body) {
            Poll::Pending => None,
            Poll::Ready(Ok(read)) => Some(read),
            Poll::Ready(Err(error)) => return Err(CloseReason::Io(error)),
        };
        self.after_read(read)
    }

    fn after_read(&mut self, read: Option<usize>) -> Result<bool, CloseReason> {
        self.socket_drained = read.is_none();
        match read {
            None => Ok(false),
            Some(0) => {
                if self.running.is_empty() && self.is_written() {
                    return Err(CloseReason::Eof);
                }
                self.conn.set_closed_by_peer();
                self.drain(CloseReason::Eof);
                Ok(true)
            }
            Some(read) => {
                self.shared.stats.bytes_in.fetch_add(read as u64, Ordering::Relaxed);
                self.activity = Instant::now();
                self.arrived = self.activity;
                self.after_bytes()?;
                Ok(true)
            }
        }
    }

    /// Starts tracking the frame's rate and enforces the size limit of its API.
    fn after_bytes(&mut self) -> Result<(), CloseReason> {
        if self.reader.is_partial() && self.progress.is_none() {
            self.progress = Some(Progress::start(self.activity, 0));
        }
        if let Some(key) = self.reader.api_key() {
            let rule = self.shared.service.frame_rule(key);
            check(self.reader.frame_size(), rule.max_frame).map_err(refused)?;
        }
        Ok(())
    }

    fn poll_memory(&mut self, cx: &mut Context<'_>, bytes: usize) -> Result<bool, CloseReason> {
        let authenticated = self.conn.is_authenticated();
        let reserving = self.reserving.get_or_insert_with(|| self.shared.memory.reserve(bytes, authenticated));
        match reserving.poll(cx) {
            Poll::Pending => Ok(false),
            Poll::Ready(reservation) => {
                self.reserving = None;
                self.reservation = Some(reservation);
                // The broker caused the wait, so the sender's rate is measured afresh.
                self.now = Instant::now();
                self.progress = Some(Progress::start(self.now, self.reader.received()));
                self.reader.grant();
                Ok(true)
            }
        }
    }

    /// Starts the handler of the complete frame.
    fn start(&mut self) -> Result<(), CloseReason> {
        self.timings.begin(self.reader.api_key().unwrap_or(-1), self.arrived, self.now);
        let frame: BytesMut = self.reader.take();
        let reservation = self.reservation.take();
        self.progress = None;

        let service = &self.shared.service;
        let conn = &self.conn;
        let started = catch_unwind(AssertUnwindSafe(|| service.dispatch(conn, frame)));
        match started {
            Err(_) => self.complete_in_order(Outcome::Panicked),
            Ok(Dispatched::Done(outcome)) => self.complete_in_order(outcome),
            Ok(Dispatched::Running(work)) => {
                self.running.push(work, reservation);
                Ok(())
            }
        }
    }

    /// Completes a ready outcome, or queues it behind the running requests.
    fn complete_in_order(&mut self, outcome: Outcome) -> Result<(), CloseReason> {
        if self.running.is_empty() {
            return self.complete(outcome);
        }
        self.running.push_done(outcome);
        Ok(())
    }

    fn poll_timers(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        if !self.registered {
            // Once is enough: the waker of a task does not change.
            self.registered = true;
            let _ = self.shutdown.as_mut().poll(cx);
        }

        if self.draining.is_none() && self.shared.stopping.load(Ordering::Acquire) {
            self.drain(CloseReason::Shutdown);
        }

        let busy = self.progress.is_some() || self.write_began.is_some();
        if busy {
            let tick = Instant::now() + self.shared.times.tick;
            if self.timer.deadline() > tick {
                self.timer.as_mut().reset(tick);
            }
        }

        while self.timer.as_mut().poll(cx).is_ready() {
            let next = self.check_deadlines()?;
            self.timer.as_mut().reset(next);
        }
        if self.muted {
            self.poll_mute(cx);
        }
        Ok(())
    }

    /// Schedules a wake-up for the end of the throttle time.
    fn poll_mute(&mut self, cx: &mut Context<'_>) {
        let until = self.conn.mute.until();
        if let Some(until) = until
            && self.timer.deadline() > until
        {
            self.timer.as_mut().reset(until);
        }
        // The throttle time may have expired since the read was skipped.
        if until.is_none() || self.timer.as_mut().poll(cx).is_ready() {
            self.muted = false;
            cx.waker().wake_by_ref();
        }
    }

    /// Enforces all timeouts and returns the time of the next check.
    fn check_deadlines(&mut self) -> Result<Instant, CloseReason> {
        let now = Instant::now();
        let times = &self.shared.times;
        if let Some((_, deadline)) = self.draining {
            if now < deadline {
                return Ok(deadline);
            }
            return Err(self.drain_reason());
        }

        let unauthenticated = !self.conn.is_authenticated();
        if unauthenticated && now >= self.auth_deadline {
            return Err(CloseReason::Refused("the client did not authenticate in time".into()));
        }
        if let Some(began) = self.write_began
            && now - began > times.write_stall
        {
            return Err(CloseReason::Refused("the client does not read its responses".into()));
        }

        if self.is_full() || self.muted {
            // The broker is not reading, so the delay does not count against the sender.
            self.progress = self.progress.and(Some(Progress::start(now, self.reader.received())));
        }

        // A complete frame waits for the broker, so the minimum rate does not apply.
        if let Some(progress) = &mut self.progress
            && self.reserving.is_none()
            && self.reader.next() != Next::Complete
        {
            let contended = self.reservation.as_ref().is_some_and(Reservation::is_contended);
            let min_rate = if contended { times.frame_contended } else { times.frame };
            if !progress.meets(min_rate, now, self.reader.received()) {
                return Err(CloseReason::Refused("a request did not arrive in time".into()));
            }
        }

        if self.progress.is_some() || self.write_began.is_some() {
            return Ok(now + times.tick);
        }

        let mut idle_until = self.activity + times.idle;
        if unauthenticated {
            idle_until = idle_until.min(self.auth_deadline);
        }
        if !self.running.is_empty() {
            return Ok(idle_until.max(now + times.tick));
        }
        if now >= idle_until {
            return Err(CloseReason::Idle);
        }
        Ok(idle_until)
    }

    fn drain_reason(&mut self) -> CloseReason {
        self.draining.take().map_or(CloseReason::Shutdown, |(reason, _)| reason)
    }
}

fn refused(error: crate::frame_reader::FrameError) -> CloseReason {
    CloseReason::Refused(error.to_string())
}

impl<IO, S> Future for Connection<IO, S>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: Service,
{
    type Output = CloseReason;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<CloseReason> {
        let this = &mut *self;
        if let Err(reason) = this.poll_all(cx).and_then(|()| this.poll_timers(cx)) {
            return Poll::Ready(reason);
        }
        if this.draining.is_some() && this.running.is_empty() && this.is_written() {
            return Poll::Ready(this.drain_reason());
        }
        if this.conn.is_redirected() && this.is_idle() {
            return Poll::Ready(CloseReason::Redirected);
        }
        Poll::Pending
    }
}
