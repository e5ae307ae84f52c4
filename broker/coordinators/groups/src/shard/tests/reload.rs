//! Replaying a shard's records restores its state.

use super::*;

/// Loads a new shard from `log` at `now_ms`.
pub fn reload(log: &[(Bytes, Option<Bytes>)], now_ms: i64) -> Shard<RequestIds> {
    let mut shard = Shard::new(Arc::new(settings()), counting_uuids(), watch::Sender::default().subscribe());
    for (key, value) in log {
        shard.replay(Some(key.clone()), value.clone(), now_ms).unwrap();
    }
    shard.loaded(at(now_ms), &mut Effects::default());
    shard
}

/// The observable state of a shard, without the parts that are not persisted.
pub fn view(shard: &Shard<RequestIds>) -> Vec<String> {
    let mut lines = Vec::new();
    for listed in shard.list(&ListFilter::default()) {
        let group_id = listed.group_id.clone();
        let described = shard.describe(&group_id).map(|group| GroupDescription { last_rebalance: None, ..group });
        let offsets = shard.fetch(&OffsetFetch { group_id, member: None, topics: None });
        lines.push(format!("{listed:?} {described:?} {offsets:?}"));
    }
    lines
}

#[test]
fn reload_restores_a_stable_group_and_restarts_sessions() {
    let mut h = Harness::new();
    let ids = h.stable(2);
    h.commit(commit(&ids[0], 1, 5));
    let shard = reload(&h.log, h.now_ms);
    assert_eq!(view(&shard), view(&h.shard));
    let mut again = Harness { shard, log: Vec::new(), ..Harness::new() };
    again.now_ms = h.now_ms;
    assert_eq!(again.heartbeat(&ids[0], 1), ErrorCode::None);
    assert_eq!(again.commit(commit(&ids[1], 1, 6)), ErrorCode::None);
    again.advance(10_000);
    // Neither member sent another heartbeat.
    assert_eq!(again.state(), "Empty");
}

#[test]
fn an_unfinished_rebalance_falls_back_to_the_stored_generation() {
    let mut h = Harness::new();
    let ids = h.stable(1);
    let before = view(&reload(&h.log, h.now_ms));
    h.join(join(&ids[0]));
    assert_eq!(h.state(), "CompletingRebalance");
    assert_eq!(view(&reload(&h.log, h.now_ms)), before);
}

/// The latest value of each key, as compaction leaves the log once its tombstones have expired.
pub fn compacted(log: &[(Bytes, Option<Bytes>)]) -> Vec<(Bytes, Option<Bytes>)> {
    let is_latest = |at: usize| log[at].1.is_some() && log[at + 1..].iter().all(|(key, _)| *key != log[at].0);
    (0..log.len()).filter(|at| is_latest(*at)).map(|at| log[at].clone()).collect()
}

#[test]
fn oversized_group_rebalances_after_loading() {
    let mut h = Harness::new();
    let ids = h.stable(3);
    let mut shard = Shard::<RequestIds>::new(
        Arc::new(GroupSettings { max_size: 2, ..settings() }),
        counting_uuids(),
        watch::Sender::default().subscribe(),
    );
    for (key, value) in &h.log {
        shard.replay(Some(key.clone()), value.clone(), h.now_ms).unwrap();
    }
    shard.loaded(at(h.now_ms), &mut Effects::default());
    assert_eq!(shard.describe("g").unwrap().state, "PreparingRebalance");
    // The last member to rejoin exceeds the limit, and the rebalance does not wait for it.
    h.shard = shard;
    let reqs: Vec<u32> = ids.iter().map(|id| h.join(join(id))).collect();
    let mut error = |at: usize| h.join_response(reqs[at]).map(|response| response.error);
    assert_eq!(error(2), Some(ErrorCode::GroupMaxSizeReached));
    assert_eq!((error(0), error(1)), (Some(ErrorCode::None), Some(ErrorCode::None)));
}

#[test]
fn unknown_records_are_skipped() {
    let mut shard = reload(&[], 0);
    assert_eq!(shard.replay(None, None, 0), Err(ReplayError::NoKey));
    shard.replay(Some(Bytes::from_static(&[0, 99, 0, 1, b'g'])), Some(Bytes::new()), 0).unwrap();
    assert!(shard.replay(Some(Bytes::from_static(&[0])), None, 0).is_err());
    assert_eq!(shard.group_count(), 0);
}
