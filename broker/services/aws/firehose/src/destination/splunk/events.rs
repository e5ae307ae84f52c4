//! Decides which events to send next, and which records have failed.
//!
//! The collector indexes the events of a request up to the first invalid one, and none after it.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_delivery::failure::Failure;

use crate::json;
use crate::record::Record;

/// The collector's refusal of an event.
pub struct Rejection {
    /// Its `invalid-event-number`.
    pub number: usize,
    /// For an incorrect index, collectors count from 1. For other causes, and in their manual, they count from 0.
    pub may_count_from_one: bool,
    pub failure: Failure,
}

struct Event {
    record: usize,
    /// In the concatenated records.
    bytes: Range<usize>,
    /// Anything else gets its own request, because the collector may count it as several events.
    is_object: bool,
}

pub struct Events {
    events: Vec<Event>,
    /// The events of the next request.
    request: Range<usize>,
    /// The last rejection means either the event before `request`, or the only one in it.
    undecided: Option<Failure>,
    failed: BTreeMap<usize, Failure>,
}

impl Events {
    pub fn of(records: &[Record]) -> Events {
        let mut events = Vec::new();
        let mut start = 0;
        let mut offset = 0;

        for (index, record) in records.iter().enumerate() {
            let mut documents = json::documents(&record.data).peekable();
            while let Some(document) = documents.next() {
                let is_object = document.as_ref().is_ok_and(|document| document.starts_with(b"{"));
                let end = match document {
                    Ok(text) if is_object && documents.peek().is_some() => {
                        text.as_ptr_range().end.addr() - record.data.as_ptr().addr()
                    }
                    _ => record.data.len(),
                };

                events.push(Event { record: index, bytes: start..offset + end, is_object });
                start = offset + end;
                // The parser can resume after an error, but the rest of the record belongs to this event.
                if end == record.data.len() {
                    break;
                }
            }
            offset += record.data.len();
        }

        let mut all = Events { events, request: 0..0, undecided: None, failed: BTreeMap::new() };
        all.continue_at(0, usize::MAX);
        all
    }

    /// The body of the next request, as a range of the concatenated records.
    pub fn next_request(&self) -> Option<Range<usize>> {
        let events = &self.events[self.request.clone()];
        Some(events.first()?.bytes.start..events.last()?.bytes.end)
    }

    pub fn accepted(&mut self) {
        if let Some(failure) = self.undecided.take() {
            self.fail(self.request.start - 1, failure);
        }
        self.continue_at(self.request.end, 2 * self.request.len());
    }

    pub fn rejected(&mut self, rejection: Rejection) {
        let Rejection { number, may_count_from_one, failure } = rejection;
        let Range { start, end } = self.request;
        if let Some(earlier) = self.undecided.take()
            && (number > 0 || !may_count_from_one)
        {
            self.fail(start - 1, earlier);
        }

        // The collector has not indexed this event by either count, so sending it alone repeats nothing.
        if may_count_from_one && (1..end - start).contains(&number) {
            self.undecided = Some(failure);
            return self.continue_at(start + number, 1);
        }

        let invalid = start.saturating_add(number).min(end - 1);
        self.fail(invalid, failure);
        // Requests shrink with the distance between invalid events, so the bytes sent stay linear in the input.
        self.continue_at(invalid + 1, 2 * (invalid - start) + 1);
    }

    /// The request has failed as a whole. A failure that can be retried also ends the attempt.
    pub fn failed(&mut self, failure: &Failure) {
        let start = self.request.start - usize::from(self.undecided.take().is_some());
        let end = if failure.retriable { self.events.len() } else { self.request.end };
        for event in start..end {
            self.fail(event, failure.clone());
        }
        self.continue_at(end, self.request.len());
    }

    /// By the index of the record.
    pub fn into_failures(self) -> Vec<(usize, Failure)> {
        self.failed.into_iter().collect()
    }

    fn fail(&mut self, event: usize, failure: Failure) {
        self.failed.entry(self.events[event].record).or_insert(failure);
    }

    fn continue_at(&mut self, start: usize, limit: usize) {
        let objects = self.events[start..].iter().take(limit).take_while(|event| event.is_object).count();
        self.request = start..(start + objects.max(1)).min(self.events.len());
    }
}

/// Whatever the collector responds, the requests end, and stay within the records. Each of `responses` selects one.
#[cfg(fuzzing)]
pub fn fuzz_events(records: &[Record], responses: &[u8]) {
    let bytes: usize = records.iter().map(|record| record.data.len()).sum();
    let mut events = Events::of(records);
    let mut responses = responses.iter().map(|response| usize::from(*response));

    while let Some(request) = events.next_request() {
        assert!(request.start < request.end && request.end <= bytes);
        let failure = Failure::permanent("code", "");
        match responses.next().unwrap_or_default() {
            0..64 => events.accepted(),
            64..80 => events.failed(&failure),
            other => events.rejected(Rejection { number: other % 8, may_count_from_one: other & 8 > 0, failure }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the indexed events, the failed records and the bytes sent. The collector refuses `{"bad":…}`.
    fn deliver(is_bad: &[bool], first_number: usize) -> (Vec<String>, Vec<usize>, usize) {
        let text =
            |(index, is_bad): (usize, &bool)| format!("{{\"{}\":{index}}}\n", if *is_bad { "bad" } else { "ok" });
        let texts: Vec<String> = is_bad.iter().enumerate().map(text).collect();
        let records: Vec<_> =
            texts.iter().map(|text| Record { data: text.clone().into(), ..Record::default() }).collect();
        let body = texts.concat();

        let mut events = Events::of(&records);
        let mut indexed = Vec::new();
        let mut sent = 0;
        while let Some(request) = events.next_request() {
            sent += request.len();
            let lines = || body[request.clone()].lines();
            indexed.extend(lines().take_while(|line| !line.contains("bad")).map(str::to_owned));
            match lines().position(|line| line.contains("bad")) {
                None => events.accepted(),
                Some(at) => events.rejected(Rejection {
                    number: first_number + at,
                    may_count_from_one: true,
                    failure: Failure::permanent("code", "bad"),
                }),
            }
        }
        (indexed, events.into_failures().into_iter().map(|(record, _)| record).collect(), sent)
    }

    #[test]
    fn each_valid_event_is_indexed_once_whichever_way_the_collector_counts() {
        for (pattern, first_number) in (0..64).flat_map(|pattern| [(pattern, 0), (pattern, 1)]) {
            let is_bad: Vec<bool> = (0..6).map(|bit| pattern >> bit & 1 == 1).collect();
            let (bad, good): (Vec<usize>, Vec<usize>) = (0..6).partition(|index| is_bad[*index]);

            let (indexed, failed, _) = deliver(&is_bad, first_number);
            assert_eq!(indexed, good.iter().map(|index| format!("{{\"ok\":{index}}}")).collect::<Vec<_>>());
            assert_eq!(failed, bad, "counted from {first_number}");
        }
    }

    #[test]
    fn requests_cover_text_records_once() {
        let texts = ["{}", "2024-11-15 10:00:00 INFO x", "{} 1-2 {}", "true,false", "{}"];
        let mut events = Events::of(&texts.map(|text| Record { data: text.into(), ..Record::default() }));

        let body = texts.concat();
        let mut requests = Vec::new();
        while let Some(request) = events.next_request() {
            requests.push(&body[request]);
            events.accepted();
        }
        assert_eq!(requests, ["{}", texts[1], "{}", " 1-2 {}", "true,false", "{}"]);
    }

    #[test]
    fn many_invalid_events_cost_linear_bytes() {
        for distance in [1, 2, 10, 100] {
            let is_bad: Vec<bool> = (0..5000).map(|index| index % distance == 0).collect();
            assert!(deliver(&is_bad, 0).2 < 5 * deliver(&[false; 5000], 0).2, "{distance}");
        }
    }
}
