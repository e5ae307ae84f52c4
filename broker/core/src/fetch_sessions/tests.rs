use super::*;

fn at_offset(offset: i64) -> PartitionRequest {
    PartitionRequest { offset, max_bytes: 100, leader_epoch: -1, last_fetched_epoch: -1, log_start: -1 }
}

fn name(n: &str) -> TopicKey {
    TopicKey::Name(n.into())
}

fn request(id: i32, epoch: i32, partitions: &[i32]) -> SessionRequest {
    let wanted = partitions.iter().map(|p| (name("t"), *p, at_offset(0))).collect();
    SessionRequest { id, epoch, by_topic_id: false, follower: None, partitions: wanted, forgotten: Vec::new() }
}

fn outcome(high_watermark: i64, data: bool) -> Outcome {
    Outcome { high_watermark, log_start: 0, data, error: false, urgent: false }
}

fn run(sessions: &FetchSessions, now: i64, request: SessionRequest, outcomes: &[Outcome]) -> SessionResponse {
    let context = sessions.open(now, request).unwrap();
    let targets = context.targets();
    context.finish(sessions, now, &targets, outcomes)
}

fn order(sessions: &FetchSessions, now: i64, request: SessionRequest) -> Vec<i32> {
    sessions.open(now, request).unwrap().targets().partitions.iter().map(|t| t.partition).collect()
}

#[test]
fn incremental_responses_contain_only_changes() {
    let sessions = FetchSessions::new(10, 1);
    let first = run(&sessions, 0, request(0, 0, &[0, 1]), &[outcome(5, false), outcome(7, false)]);
    assert_ne!(first.session_id, NO_SESSION);
    assert_eq!(first.included, None);
    let second = run(&sessions, 1, request(first.session_id, 1, &[]), &[outcome(5, false), outcome(8, false)]);
    assert_eq!(second.included, Some(vec![false, true]));
    let third = run(&sessions, 1, request(first.session_id, 2, &[]), &[outcome(5, false), outcome(8, false)]);
    assert_eq!(third.included, Some(vec![false, false]));
}

#[test]
fn errors_and_the_first_result_after_them_are_always_sent() {
    let sessions = FetchSessions::new(10, 1);
    let id = run(&sessions, 0, request(0, 0, &[0]), &[outcome(5, false)]).session_id;
    let bad = Outcome { high_watermark: -1, log_start: -1, data: false, error: true, urgent: false };
    assert_eq!(run(&sessions, 1, request(id, 1, &[]), &[bad]).included, Some(vec![true]));
    assert_eq!(run(&sessions, 1, request(id, 2, &[]), &[bad]).included, Some(vec![true]));
    assert_eq!(run(&sessions, 1, request(id, 3, &[]), &[outcome(5, false)]).included, Some(vec![true]));
    assert_eq!(run(&sessions, 1, request(id, 4, &[]), &[outcome(5, false)]).included, Some(vec![false]));
}

#[test]
fn partitions_with_data_move_to_the_end() {
    let sessions = FetchSessions::new(10, 1);
    let quiet = outcome(1, false);
    let id = run(&sessions, 0, request(0, 0, &[0, 1, 2]), &[quiet; 3]).session_id;
    run(&sessions, 1, request(id, 1, &[]), &[outcome(2, true), quiet, quiet]);
    assert_eq!(order(&sessions, 2, request(id, 2, &[])), [1, 2, 0]);
}

#[test]
fn wrong_ids_and_epochs_are_rejected() {
    let sessions = FetchSessions::new(10, 1);
    let id = run(&sessions, 0, request(0, 0, &[0]), &[outcome(1, false)]).session_id;
    let error_of = |request: SessionRequest| sessions.open(1, request).err();
    assert_eq!(error_of(request(id.wrapping_add(1), 1, &[])), Some(SessionError::NotFound));
    assert_eq!(error_of(request(id, 2, &[])), Some(SessionError::InvalidEpoch));
    assert_eq!(
        error_of(SessionRequest { by_topic_id: true, ..request(id, 1, &[]) }),
        Some(SessionError::TopicIdMismatch)
    );
    assert_eq!(error_of(request(id, 1, &[])), None);
    assert_eq!(error_of(request(id, 1, &[])), Some(SessionError::InvalidEpoch));
}

#[test]
fn a_newer_request_invalidates_the_pending_response() {
    let sessions = FetchSessions::new(10, 1);
    let id = run(&sessions, 0, request(0, 0, &[0]), &[outcome(1, false)]).session_id;
    let slow = sessions.open(1, request(id, 1, &[])).unwrap();
    let targets = slow.targets();
    sessions.open(1, request(id, 2, &[])).unwrap();
    let response = slow.finish(&sessions, 2, &targets, &[outcome(1, false)]);
    assert_eq!(response.error, Some(SessionError::InvalidEpoch));
}

#[test]
fn forgetting_everything_ends_the_session() {
    let sessions = FetchSessions::new(10, 1);
    let id = run(&sessions, 0, request(0, 0, &[0]), &[outcome(1, false)]).session_id;
    let last = SessionRequest { forgotten: vec![(name("t"), 0)], ..request(id, 1, &[]) };
    let context = sessions.open(1, last).unwrap();
    assert!(matches!(context, FetchContext::Sessionless(_)));
    assert_eq!(sessions.usage(), (0, 0));
}

#[test]
fn a_full_request_closes_the_session_it_names() {
    let sessions = FetchSessions::new(10, 1);
    let id = run(&sessions, 0, request(0, 0, &[0]), &[outcome(1, false)]).session_id;
    assert_eq!(run(&sessions, 0, request(id, -1, &[0]), &[outcome(1, false)]).session_id, NO_SESSION);
    assert_eq!(sessions.usage(), (0, 0));
}

#[test]
fn eviction_follows_staleness_privilege_and_size() {
    let sessions = FetchSessions::new(1, 1);
    let small = run(&sessions, 0, request(0, 0, &[0]), &[outcome(1, false)]).session_id;
    // A follower may evict a recent session, but a larger consumer may not.
    assert_eq!(run(&sessions, 10, request(0, 0, &[0, 1]), &[outcome(1, false); 2]).session_id, NO_SESSION);
    let follower = SessionRequest { follower: Some(follower()), ..request(0, 0, &[0]) };
    let held = run(&sessions, 10, follower, &[outcome(1, false)]).session_id;
    assert_ne!(held, NO_SESSION);
    assert_eq!(sessions.open(11, request(small, 1, &[])).err(), Some(SessionError::NotFound));
    // A consumer can evict the follower's session only once it is stale.
    assert_eq!(
        run(&sessions, 10 + cache::EVICTION_MS, request(0, 0, &[0]), &[outcome(1, false)]).session_id,
        NO_SESSION
    );
    assert_ne!(
        run(&sessions, 11 + cache::EVICTION_MS, request(0, 0, &[0]), &[outcome(1, false)]).session_id,
        NO_SESSION
    );
}

#[test]
fn a_larger_consumer_session_evicts_a_smaller_old_one() {
    let sessions = FetchSessions::new(1, 1);
    let id = run(&sessions, 0, request(0, 0, &[0]), &[outcome(1, false)]).session_id;
    let later = cache::EVICTION_MS + 1;
    run(&sessions, later, request(id, 1, &[]), &[outcome(1, false)]);
    assert_eq!(run(&sessions, later, request(0, 0, &[0]), &[outcome(1, false)]).session_id, NO_SESSION);
    assert_ne!(run(&sessions, later, request(0, 0, &[0, 1]), &[outcome(1, false); 2]).session_id, NO_SESSION);
}

fn follower() -> Follower {
    Follower { fetcher: String::from("broker-2-fetcher-0"), eager: false, connection: 1 }
}

#[test]
fn follower_sessions_scan_all_partitions_periodically() {
    let sessions = FetchSessions::new(10, 1);
    let by_follower = |request| SessionRequest { follower: Some(follower()), ..request };
    let id = run(&sessions, 0, by_follower(request(0, 0, &[0, 1, 2])), &[outcome(1, false); 3]).session_id;
    let due = |epoch, now_ms| {
        let context = sessions.open(now_ms, by_follower(request(id, epoch, &[1]))).unwrap();
        context.targets_of(&context.due()).partitions.iter().map(|target| target.partition).collect::<Vec<_>>()
    };
    assert_eq!(due(1, 4_999), [1]);
    assert_eq!(due(2, 5_000), [0, 1, 2]);
    assert_eq!(due(3, 9_999), [1]);
    assert_eq!(due(4, 10_000), [0, 1, 2]);
}

#[test]
fn epochs_wrap_to_one() {
    assert_eq!(next_epoch(i32::MAX), 1);
    assert_eq!(next_epoch(0), 1);
    assert_eq!(next_epoch(-1), FINAL_EPOCH);
}
