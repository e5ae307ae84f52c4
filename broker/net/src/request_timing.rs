//! Where the time of a connection's requests goes. No clock is read for it: the connection hands on the times that it
//! looks at anyway, so that what happens between two of them counts as one.

use smallvec::SmallVec;
use tokio::time::Instant;

/// Where the time of one request went, in µs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Spent {
    pub api_key: i16,
    /// Before its handler began.
    pub queue_us: u64,
    /// Until the handler was done, or waited for something.
    pub local_us: u64,
    /// From then until it was done.
    pub remote_us: u64,
    /// Until the last byte of the answer was written.
    pub response_us: u64,
    pub total_us: u64,
}

#[derive(Debug)]
struct Ticket {
    api_key: i16,
    /// Its last byte.
    arrived: Instant,
    /// µs after `arrived`: its handler began, waited first, was done.
    began: u32,
    waited: u32,
    done: u32,
    /// Bytes of answers up to and with its own.
    end: u64,
}

/// Requests that are not answered to the last byte, in their order.
#[derive(Debug, Default)]
pub struct Tickets {
    open: SmallVec<[Ticket; 1]>,
    /// How many have begun at a time that is known, have their answer, and have it at a time that is known.
    timed: usize,
    answered: usize,
    done: usize,
    /// Bytes of all answers, and of those that are written.
    answers: u64,
    written: u64,
}

fn micros(from: Instant, to: Instant) -> u32 {
    u32::try_from(to.saturating_duration_since(from).as_micros()).unwrap_or(u32::MAX)
}

impl Tickets {
    /// How many there are.
    #[inline]
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// The handler of a request begins now.
    #[inline]
    pub fn begin(&mut self, api_key: i16, arrived: Instant, now: Instant) {
        let began = micros(arrived, now);
        self.open.push(Ticket { api_key, arrived, began, waited: began, done: began, end: 0 });
    }

    /// The next request has its answer, of so many bytes.
    #[inline]
    pub fn answer(&mut self, bytes: usize) {
        self.answers += bytes as u64;
        if let Some(ticket) = self.open.get_mut(self.answered) {
            ticket.end = self.answers;
            self.answered += 1;
        }
    }

    /// What happened since the last look has happened by now.
    #[inline]
    pub fn look(&mut self, now: Instant) {
        for ticket in &mut self.open[self.timed..] {
            ticket.waited = micros(ticket.arrived, now);
        }
        self.timed = self.open.len();
        for ticket in &mut self.open[self.done..self.answered] {
            ticket.done = micros(ticket.arrived, now);
        }
        self.done = self.answered;
    }

    /// So many more bytes are written by now; tells of the requests that are over with them.
    pub fn wrote(&mut self, bytes: usize, now: Instant, mut tell: impl FnMut(Spent)) {
        self.written += bytes as u64;
        let over = self.open[..self.done].iter().take_while(|ticket| ticket.end <= self.written).count();
        if over == 0 {
            return;
        }
        for Ticket { api_key, arrived, began, waited, done, .. } in self.open.drain(..over) {
            let total = micros(arrived, now).max(done);
            tell(Spent {
                api_key,
                queue_us: began.into(),
                local_us: (waited - began).into(),
                remote_us: (done - waited).into(),
                response_us: (total - done).into(),
                total_us: total.into(),
            });
        }
        self.timed -= over;
        self.answered -= over;
        self.done -= over;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_phase_gets_its_time() {
        let start = Instant::now();
        let at = |us: u64| start + Duration::from_micros(us);
        let mut tickets = Tickets::default();
        let mut over = Vec::new();
        tickets.begin(0, at(0), at(10));
        tickets.look(at(30));
        tickets.begin(0, at(5), at(30));
        tickets.look(at(40));
        tickets.answer(100);
        tickets.look(at(1_000));
        tickets.wrote(60, at(1_010), |spent| over.push(spent));
        assert_eq!(over, [], "not written to the last byte");
        tickets.answer(50);
        tickets.look(at(1_100));
        tickets.wrote(90, at(1_200), |spent| over.push(spent));
        let first = Spent { queue_us: 10, local_us: 20, remote_us: 970, response_us: 200, total_us: 1_200, api_key: 0 };
        let second =
            Spent { queue_us: 25, local_us: 10, remote_us: 1_060, response_us: 100, total_us: 1_195, api_key: 0 };
        assert_eq!(over, [first, second]);
    }

    #[test]
    fn a_request_without_an_answer_is_over_when_it_is_done() {
        let now = Instant::now();
        let (mut tickets, mut over) = (Tickets::default(), 0);
        tickets.begin(0, now, now);
        tickets.answer(0);
        tickets.wrote(0, now, |_| over += 1);
        assert_eq!(over, 0, "nobody has looked at the clock");
        tickets.look(now);
        tickets.wrote(0, now, |_| over += 1);
        assert_eq!(over, 1);
    }
}
