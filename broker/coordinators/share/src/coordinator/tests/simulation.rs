//! Seeded runs of consumers, a share partition and its coordinator. Leaders and coordinators fail, writes arrive late
//! and twice, and the log is compacted, trimmed and truncated. The model has one entry per offset.

use std::collections::{BTreeMap, BTreeSet};

use rand::prelude::*;

use super::Harness;
use crate::{Demand, LogBatch, Owner, Rules, SharePartition, ShareState, Span, StateRequest, Truncation};

const SEEDS: u64 = 150;
const STEPS: usize = 250;
const ACCEPT: i8 = 1;
const RENEW: i8 = 4;

struct World {
    rng: StdRng,
    coordinator: Harness,
    rules: Rules,
    leader: SharePartition,
    leader_epoch: i32,
    log: Vec<LogBatch>,
    log_start: i64,
    /// The first offset of each leader epoch in the log.
    epoch_starts: BTreeMap<i32, i64>,
    now_ms: i64,
    /// Every write that was sent. Any of them may arrive again.
    sent: Vec<StateRequest>,
    locks: BTreeMap<i64, (Owner, i64)>,
    /// Accepted offsets whose response waits for the next write, and those whose response was sent.
    unconfirmed: Vec<i64>,
    accepted: BTreeSet<i64>,
    delivered: BTreeSet<i64>,
    dead_letters: BTreeSet<i64>,
    /// The offsets that a consumer has ever accepted, whatever the response.
    processed: BTreeSet<i64>,
}

impl World {
    fn new(seed: u64) -> World {
        let (mut rng, mut end) = (StdRng::seed_from_u64(seed), 0);
        let log = Vec::from_iter((0..60).map(|_| {
            let first = end;
            end += rng.random_range(1..9);
            LogBatch { first, last: end - 1, is_aborted: rng.random_bool(0.1) }
        }));
        let rules = Rules {
            delivery_count_limit: rng.random_range(2..7),
            max_in_flight: rng.random_range(5..120),
            dead_letter_topic: rng.random_bool(0.5).then(|| "dlq".to_owned()),
            ..Rules::default()
        };
        let mut coordinator = Harness::new(rng.random_range(0..20), 0);
        let leader = SharePartition::load(&coordinator.state().unwrap(), &rules);
        let (sent, locks, unconfirmed, accepted, delivered, dead_letters, processed) = Default::default();
        World {
            rng,
            coordinator,
            rules,
            leader,
            leader_epoch: 0,
            log,
            log_start: 0,
            epoch_starts: BTreeMap::from([(0, 0)]),
            now_ms: 0,
            sent,
            locks,
            unconfirmed,
            accepted,
            delivered,
            dead_letters,
            processed,
        }
    }

    fn step(&mut self) {
        let owner = Owner(self.rng.random_range(0..3));
        match self.rng.random_range(0..100) {
            0..30 => self.fetch(owner),
            30..60 => self.acknowledge(owner, None),
            60..74 => self.write(),
            74..79 => self.write_dead_letters(),
            79..84 => self.pass_time(self.rules.lock_duration_ms as i64 / 3),
            84..87 => {
                self.leader.release_all(owner, &self.rules);
                self.locks.retain(|_, (holder, _)| *holder != owner);
            }
            87..91 => self
                .sent
                .choose(&mut self.rng)
                .into_iter()
                .for_each(|late| drop(self.coordinator.execute(late.clone()))),
            91..94 => self.coordinator.fail_over(self.rng.random_range(0..=self.coordinator.log.len())),
            94..96 => self.reload(),
            96 => self.elect_unclean(),
            // The cleaner keeps the last batch.
            97..99 => drop(self.log.remove(self.rng.random_range(0..self.log.len() - 1))),
            _ => self.log_start += self.rng.random_range(0..5),
        }
    }

    fn fetch(&mut self, owner: Owner) {
        self.leader.follow_log_start(self.log_start);
        let Some(from) = self.leader.next_offset(&self.rules) else { return };
        let rest = &self.log[self.log.partition_point(|batch| batch.last < from)..];
        let read = &rest[..rest.len().min(self.rng.random_range(1..8))];
        let (max_records, batch_size) = (self.rng.random_range(1..25), self.rng.random_range(1..25));
        let demand = Demand { owner, max_records, batch_size, is_exact: self.rng.random() };
        let acquired = self.leader.acquire(from, read, demand, &self.rules, self.now_ms);
        assert!(!demand.is_exact || acquired.iter().map(Span::count).sum::<i64>() <= max_records);
        assert!(acquired.iter().all(|span| span.value <= self.rules.delivery_count_limit));
        for offset in acquired.iter().flat_map(|span| span.first..=span.last) {
            assert!(
                !self.accepted.contains(&offset) && !self.unconfirmed.contains(&offset),
                "{offset} was redelivered"
            );
            assert!(offset >= self.log_start && is_deliverable(read, offset), "{offset} has no record");
            let previous = self.locks.insert(offset, (owner, self.now_ms + i64::from(self.rules.lock_duration_ms)));
            assert_eq!(previous, None, "{offset} is locked twice");
            self.delivered.insert(offset);
        }
    }

    /// Acknowledges most of the owner's records, with `kind` or at random.
    fn acknowledge(&mut self, owner: Owner, kind: Option<i8>) {
        let mut batches: Vec<Span<Vec<i8>>> = Vec::new();
        for offset in Vec::from_iter(self.locks.iter().filter(|(_, lock)| lock.0 == owner).map(|(offset, _)| *offset)) {
            let Some(kind) = kind
                .or([Some(1), Some(1), Some(1), Some(2), Some(2), Some(3), Some(4), None][self.rng.random_range(0..8)])
            else {
                continue;
            };
            match batches.last_mut().filter(|batch| batch.last + 1 == offset) {
                Some(batch) => (batch.last, ()) = (offset, batch.value.push(kind)),
                None => batches.push(Span { first: offset, last: offset, value: vec![kind] }),
            }
            self.locks.remove(&offset);
            self.locks.extend(
                (kind == RENEW).then_some((offset, (owner, self.now_ms + i64::from(self.rules.lock_duration_ms)))),
            );
            self.unconfirmed.extend((kind == ACCEPT).then_some(offset));
        }
        self.processed.extend(&self.unconfirmed);
        self.leader.acknowledge(owner, &batches, &self.rules, self.now_ms).unwrap();
    }

    fn write(&mut self) {
        if let Some(request) = self.take_write() {
            self.coordinator.execute(request).unwrap();
        }
        self.accepted.extend(self.unconfirmed.drain(..));
    }

    fn take_write(&mut self) -> Option<StateRequest> {
        let (_, change) = self.leader.take_write()?;
        let request = StateRequest::Write(self.with_last_record_epoch(change));
        self.sent.push(request.clone());
        Some(request)
    }

    fn with_last_record_epoch(&self, state: ShareState) -> ShareState {
        let found = self.epoch_starts.iter().rfind(|(_, start)| **start < state.end_offset());
        ShareState { last_record_epoch: found.map_or(-1, |(epoch, _)| *epoch), ..state }
    }

    fn write_dead_letters(&mut self) {
        let letters = Vec::from_iter(self.leader.dead_letters());
        self.dead_letters.extend(letters.iter().flat_map(|span| span.first..=span.last));
        self.leader.archive(&letters);
    }

    fn pass_time(&mut self, ms: i64) {
        self.now_ms += ms;
        self.leader.expire(&self.rules, self.now_ms);
        self.locks.retain(|_, (_, deadline_ms)| *deadline_ms > self.now_ms);
        let held = self.locks.range(self.leader.start_offset()..).map(|(_, (_, deadline_ms))| *deadline_ms);
        assert_eq!(self.leader.next_deadline(), held.min(), "a record stays locked");
    }

    /// Another leader takes over, or the same one loads again. Its last write is still in flight.
    fn reload(&mut self) {
        self.take_write();
        self.leader_epoch += self.rng.random_range(0..2);
        self.load();
    }

    /// The new leader has other records from some offset on.
    fn elect_unclean(&mut self) {
        self.take_write();
        self.leader_epoch += 1;

        let lost_from = self.log.choose(&mut self.rng).unwrap().first.max(self.log_start);
        self.epoch_starts.retain(|_, start| *start < lost_from);
        self.epoch_starts.insert(self.leader_epoch, lost_from);
        for offsets in [&mut self.accepted, &mut self.delivered, &mut self.dead_letters, &mut self.processed] {
            offsets.retain(|offset| *offset < lost_from);
        }
        self.load();
    }

    fn load(&mut self) {
        let stored = self.coordinator.execute(StateRequest::Read { leader_epoch: self.leader_epoch }).unwrap();
        let mut state = ShareState { leader_epoch: self.leader_epoch, ..stored };

        if let Some(truncation) = Truncation::find(&state, &Vec::from_iter(self.epoch_starts.clone())) {
            state = self.with_last_record_epoch(state.truncated(truncation.end_offset));
            self.sent.push(StateRequest::Truncate(truncation, state.clone()));
            self.coordinator.execute(StateRequest::Truncate(truncation, state.clone())).unwrap();
        }

        self.leader = SharePartition::load(&state, &self.rules);
        self.locks.clear();
        self.unconfirmed.clear();
    }

    /// One healthy consumer must be able to finish the log.
    fn finish(&mut self) {
        self.pass_time(self.rules.lock_duration_ms.into());
        let end = self.log.last().unwrap().last + 1;
        for _ in 0..2 * end {
            self.fetch(Owner(9));
            self.acknowledge(Owner(9), Some(ACCEPT));
            self.write_dead_letters();
            self.write();
        }
        assert_eq!(self.coordinator.state().unwrap().start_offset, end);
        for offset in (self.log_start..end).filter(|offset| is_deliverable(&self.log, *offset)) {
            assert!(self.delivered.contains(&offset), "{offset} was never delivered");
            let is_accounted_for = self.processed.contains(&offset) || self.dead_letters.contains(&offset);
            assert!(
                is_accounted_for || self.rules.dead_letter_topic.is_none(),
                "{offset} failed without a dead letter"
            );
        }
    }
}

fn is_deliverable(log: &[LogBatch], offset: i64) -> bool {
    log.iter().any(|batch| !batch.is_aborted && (batch.first..=batch.last).contains(&offset))
}

#[test]
fn no_record_is_lost_stays_locked_or_is_redelivered_after_its_acceptance() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        world.finish();
    }
}
