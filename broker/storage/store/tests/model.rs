//! Random histories with crashes, against a plain model, on both stores.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::common::*;
use millrace_store::*;
use proptest::prelude::*;

const LOGS: u64 = 3;

#[derive(Debug, Clone)]
enum Step {
    /// Log, gap before it, records, bytes.
    Append(u64, i64, i64, usize),
    /// Per mille of the way from the start to the end.
    Truncate(u64, i64),
    LogStart(u64, i64),
    JumpStart(u64, i64),
    Delete(u64),
    SetClass(u64, usize),
    Sync,
    Ingest,
    Reclaim,
    Read(u64, i64, usize),
    Crash,
    Close,
}

fn step() -> impl Strategy<Value = Step> {
    let log = 0..LOGS;
    prop_oneof![
        12 => (log.clone(), prop_oneof![5 => Just(0i64), 1 => 1..50i64], 1..20i64, 8..30_000usize)
            .prop_map(|(l, g, n, s)| Step::Append(l, g, n, s)),
        2 => (log.clone(), 0..1_100i64).prop_map(|(l, p)| Step::Truncate(l, p)),
        2 => (log.clone(), 0..1_000i64).prop_map(|(l, p)| Step::LogStart(l, p)),
        1 => (log.clone(), 1..100i64).prop_map(|(l, n)| Step::JumpStart(l, n)),
        1 => log.clone().prop_map(Step::Delete),
        1 => (log.clone(), 0..7usize).prop_map(|(l, c)| Step::SetClass(l, c)),
        2 => Just(Step::Sync),
        2 => Just(Step::Ingest),
        2 => Just(Step::Reclaim),
        3 => (log, 0..1_100i64, 1..100_000usize).prop_map(|(l, p, n)| Step::Read(l, p, n)),
        2 => Just(Step::Crash),
        1 => Just(Step::Close),
    ]
}

/// What a log must contain.
#[derive(Debug, Clone, Default, PartialEq)]
struct Model {
    log_start: i64,
    end: i64,
    batches: Vec<(i64, i64, usize)>,
    version: u64,
}

impl Model {
    fn live(&self) -> impl Iterator<Item = &(i64, i64, usize)> {
        self.batches.iter().filter(|(_, last, _)| *last >= self.log_start)
    }

    fn offset(&self, per_mille: i64) -> i64 {
        self.log_start + (self.end - self.log_start) * per_mille / 1_000
    }
}

/// The expected logs, and the states that a crash may revert to: one per change since the last sync, oldest first.
struct History {
    logs: BTreeMap<u64, Model>,
    since_sync: Vec<BTreeMap<u64, Model>>,
}

impl History {
    fn changed(&mut self) {
        self.since_sync.push(self.logs.clone());
    }

    fn synced(&mut self) {
        self.since_sync = vec![self.logs.clone()];
    }
}

fn observed(store: &dyn LogStore, id: u64) -> Model {
    let log = store.open(id, DAY, Recorder::new()).unwrap();
    let bounds = log.bounds();
    let index = log.index(0, usize::MAX).unwrap();
    let chunk = log.read(spec(0, i64::MAX)).unwrap();
    assert_eq!(index.len(), chunk.batches.len());
    for (meta, bytes) in index.iter().zip(&chunk.batches) {
        let count = meta.last_offset - meta.base_offset + 1;
        assert_eq!(*bytes, batch(meta.base_offset, count, meta.size as usize).bytes);
        assert_eq!(*meta, batch(meta.base_offset, count, meta.size as usize).meta());
    }
    assert_eq!(bounds.bytes, index.iter().map(|m| u64::from(m.size)).sum::<u64>(), "bytes of log {id}");
    assert_eq!(bounds.end, bounds.durable_end);
    let extents = log.extents(0, usize::MAX).unwrap();
    assert_eq!(extents.iter().map(|e| e.bytes).sum::<u64>(), bounds.bytes, "{extents:?}");
    let covered =
        |m: &BatchMeta| extents.iter().any(|e| e.first_offset <= m.base_offset && m.last_offset <= e.last_offset);
    assert!(index.iter().all(covered), "{extents:?} cover {index:?}");
    assert!(extents.windows(2).all(|w| w[0].last_offset < w[1].first_offset));
    Model {
        log_start: bounds.log_start,
        end: bounds.end,
        batches: index.iter().map(|m| (m.base_offset, m.last_offset, m.size as usize)).collect(),
        version: 0,
    }
}

fn visible(model: &Model) -> Model {
    Model { batches: model.live().copied().collect(), version: 0, ..model.clone() }
}

/// Checks that all logs together are in one of the states since the last sync.
fn check_after_crash(s: &dyn Subject, history: &mut History) {
    let seen: BTreeMap<u64, Model> = (0..LOGS).map(|id| (id, observed(s.store(), id))).collect();
    let same = |state: &&BTreeMap<u64, Model>| {
        (0..LOGS).all(|id| visible(&state.get(&id).cloned().unwrap_or_default()) == seen[&id])
    };
    let state = history.since_sync.iter().rev().find(same).cloned();
    let Some(state) = state else {
        panic!("after the crash {seen:?}\nis none of {:?}", history.since_sync);
    };
    history.logs = state;
    history.synced();
}

fn run(s: &mut dyn Subject, steps: &[Step]) {
    let mut history = History { logs: BTreeMap::new(), since_sync: vec![BTreeMap::new()] };
    let mut handles: BTreeMap<u64, Arc<dyn Plog>> = BTreeMap::new();
    for step in steps {
        for id in 0..LOGS {
            handles.entry(id).or_insert_with(|| s.store().open(id, DAY, Recorder::new()).unwrap());
        }
        match step {
            Step::Append(id, gap, count, size) => {
                let model = history.logs.entry(*id).or_default();
                let base = model.end + gap;
                handles[id].append(batch(base, *count, *size)).unwrap();
                model.batches.push((base, base + count - 1, *size));
                model.end = base + count;
                history.changed();
            }
            Step::Truncate(id, per_mille) => {
                let model = history.logs.entry(*id).or_default();
                let to = model.offset(*per_mille);
                handles[id].truncate(to).unwrap();
                if to >= model.end {
                    continue;
                }
                let kept = model.batches.partition_point(|(_, last, _)| *last < to);
                let removed = model.batches.get(kept).map_or(to, |(base, _, _)| (*base).min(to));
                model.batches.truncate(kept);
                model.end = removed.min(model.end).max(model.log_start);
                history.synced();
            }
            Step::LogStart(id, per_mille) => {
                let model = history.logs.entry(*id).or_default();
                model.log_start = model.offset(*per_mille);
                handles[id].set_log_start(model.log_start).unwrap();
                history.changed();
            }
            Step::JumpStart(id, by) => {
                let model = history.logs.entry(*id).or_default();
                model.log_start = model.end + by;
                model.end = model.log_start;
                handles[id].set_log_start(model.log_start).unwrap();
                history.changed();
            }
            Step::Delete(id) => {
                handles.remove(id).unwrap().delete().unwrap();
                history.logs.remove(id);
                history.changed();
            }
            Step::SetClass(id, class) => handles[id].set_class(RetentionClass::ALL[*class]),
            Step::Sync => {
                s.store().sync().unwrap();
                history.synced();
            }
            Step::Ingest => {
                s.ingest();
                history.synced();
            }
            Step::Reclaim => s.reclaim(),
            Step::Read(id, per_mille, max_bytes) => {
                let model = history.logs.entry(*id).or_default();
                let from = model.offset(*per_mille);
                let chunk = handles[id]
                    .read(ReadSpec { from, until: i64::MAX, max_bytes: *max_bytes, at_least_one: true, copy: false })
                    .unwrap();
                let mut left = *max_bytes as i64;
                let want = model.live().filter(|(_, last, _)| *last >= from).enumerate().take_while(|(i, b)| {
                    left -= b.2 as i64;
                    *i == 0 || left >= 0
                });
                let want: Vec<_> = want.map(|(_, b)| (b.0, b.2)).collect();
                let got: Vec<_> = chunk.batches.iter().map(|b| (b.len() >= 8).then(|| base_of(b))).collect();
                assert_eq!(got.len(), want.len(), "{model:?} from {from}");
                for (got, (base, size)) in got.iter().zip(want) {
                    assert_eq!(*got, (size >= 8).then_some(base));
                }
            }
            Step::Crash => {
                handles.clear();
                s.crash();
                s.reopen();
                check_after_crash(s, &mut history);
            }
            Step::Close => {
                handles.clear();
                s.close();
                history.synced();
                s.reopen();
                check_after_crash(s, &mut history);
            }
        }
    }
    handles.clear();
    s.store().sync().unwrap();
    history.synced();
    for _ in 0..2 {
        check_after_crash(s, &mut history);
        s.ingest();
        s.reclaim();
        check_after_crash(s, &mut history);
        s.crash();
        s.reopen();
    }
}

/// A fraction of the default number of cases, because these are slow.
fn one_in(n: u32) -> ProptestConfig {
    let usual = ProptestConfig::default();
    ProptestConfig { cases: usual.cases / n, max_shrink_iters: 400, failure_persistence: None, ..usual }
}

proptest! {
    #![proptest_config(one_in(1))]
    #[test]
    fn the_in_memory_store_follows_the_model(steps in prop::collection::vec(step(), 1..60)) {
        run(&mut InMemory::new(), &steps);
    }
}

proptest! {
    #![proptest_config(one_in(6))]
    #[test]
    fn the_rocksdb_store_follows_the_model(steps in prop::collection::vec(step(), 1..60)) {
        run(&mut OnDisk::format_1(), &steps);
    }

    #[test]
    fn write_once_segments_follow_the_model(mut steps in prop::collection::vec(step(), 1..60)) {
        for step in &mut steps {
            if let Step::Append(.., size @ 4_000..) = step {
                *size *= 3;
            }
        }
        run(&mut OnDisk::new(), &steps);
        run(&mut OnDisk::format_2(), &steps);
    }

    #[test]
    fn runs_of_small_batches_follow_the_model(mut steps in prop::collection::vec(step(), 1..60)) {
        for step in &mut steps {
            if let Step::Append(.., size) = step {
                *size = 8 + *size / 3;
            }
        }

        // The first segment measures the disk, and the second predicts.
        let first = [Step::Append(0, 0, 1, 5_000), Step::Ingest];
        run(&mut OnDisk::new().limited_by_bandwidth(), &[&first[..], &first, &steps].concat());
    }
}
