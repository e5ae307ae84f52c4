use super::*;
use millrace_records::batch::BatchHeader;
use proptest::prelude::*;

fn batch(epoch: i16, sequence: i32, count: i32, base_offset: i64) -> bytes::BytesMut {
    let fields = BatchHeader {
        base_offset,
        producer_id: 7,
        producer_epoch: epoch,
        base_sequence: sequence,
        ..BatchHeader::new(count, 1000)
    };
    fields.encode(&[])
}

fn append(
    producers: &mut Producers,
    epoch: i16,
    sequence: i32,
    count: i32,
    at: i64,
) -> Result<AppendDecision, AppendError> {
    let bytes = batch(epoch, sequence, count, at);
    let view = BatchView::new(&bytes).unwrap();
    let decision = producers.check(view, Origin::Client, false)?;
    if decision == AppendDecision::Append {
        producers.apply(view);
    }
    Ok(decision)
}

#[test]
fn duplicates_are_detected_among_the_last_five_batches() {
    let mut p = Producers::default();
    for i in 0..6 {
        assert_eq!(append(&mut p, 0, i * 10, 10, i64::from(i) * 10).unwrap(), AppendDecision::Append);
    }
    for i in 1..6 {
        let AppendDecision::Duplicate(retained) = append(&mut p, 0, i * 10, 10, 900).unwrap() else {
            panic!("duplicate not detected")
        };
        assert_eq!((retained.first_offset(), retained.last_offset), (i64::from(i) * 10, i64::from(i) * 10 + 9));
    }
    assert!(matches!(append(&mut p, 0, 0, 10, 900), Err(AppendError::OutOfOrderSequence { last: 59, .. })));
    // A batch with the same first sequence but another length is not a duplicate.
    assert!(matches!(append(&mut p, 0, 50, 5, 900), Err(AppendError::OutOfOrderSequence { .. })));
}

#[test]
fn sequences_wrap_to_zero() {
    let mut p = Producers::default();
    append(&mut p, 0, i32::MAX - 1, 2, 0).unwrap();
    append(&mut p, 0, 0, 3, 2).unwrap();
    assert_eq!(p.get(7).unwrap().last_sequence(), 2);
    let mut p = Producers::default();
    append(&mut p, 0, i32::MAX - 1, 5, 0).unwrap();
    assert_eq!(p.get(7).unwrap().last_sequence(), 2);
    assert!(matches!(append(&mut p, 0, i32::MAX - 1, 5, 9).unwrap(), AppendDecision::Duplicate(_)));
    append(&mut p, 0, 3, 1, 5).unwrap();
}

#[test]
fn old_epochs_are_fenced_and_a_new_epoch_starts_at_sequence_zero() {
    let mut p = Producers::default();
    append(&mut p, 3, 40, 1, 0).unwrap();
    assert!(matches!(append(&mut p, 2, 41, 1, 1), Err(AppendError::InvalidProducerEpoch { current: 3, .. })));
    assert!(matches!(append(&mut p, 4, 41, 1, 1), Err(AppendError::OutOfOrderSequence { .. })));
    append(&mut p, 4, 0, 1, 1).unwrap();
    // The old epoch's batch is no duplicate any more.
    assert!(matches!(append(&mut p, 3, 40, 1, 2), Err(AppendError::InvalidProducerEpoch { .. })));
}

#[test]
fn unknown_producers_start_at_any_sequence_and_expire() {
    let mut p = Producers::default();
    append(&mut p, 0, 500, 1, 0).unwrap();
    assert_eq!(p.expire(1999, 1000, 0), 0);
    assert_eq!(p.expire(2000, 1000, 0), 1);
    append(&mut p, 0, 3, 1, 0).unwrap();
}

#[test]
fn unknown_producers_are_rejected_after_a_gap() {
    let mut p = Producers::default();
    let bytes = batch(0, 10, 10, 0);
    let second = BatchView::new(&bytes).unwrap();
    let rejected = p.check(second, Origin::Client, true);
    assert!(matches!(rejected, Err(AppendError::OutOfOrderSequence { last: NO_SEQUENCE, .. })));
    // The rejected batch was a retry of one that is already in the log.
    append(&mut p, 0, 0, 10, 0).unwrap();
    assert_eq!(p.check(second, Origin::Client, true).unwrap(), AppendDecision::Append);
}

#[test]
fn a_transactional_batch_needs_an_open_transaction() {
    let fields =
        BatchHeader { attributes: 0x10, producer_id: 7, producer_epoch: 0, base_sequence: 0, ..BatchHeader::new(1, 0) };
    let bytes = fields.encode(&[]);
    let view = BatchView::new(&bytes).unwrap();
    let mut p = Producers::default();
    assert!(matches!(p.check(view, Origin::Client, false), Err(AppendError::InvalidTxnState { .. })));
    p.apply(view);
    assert_eq!(p.first_open_txn(), Some(0));
    assert_eq!((p.expire(i64::MAX, 0, i64::MAX), p.len()), (0, 1));
}

/// A reference implementation that keeps every batch.
#[derive(Default)]
struct Model {
    epoch: Option<i16>,
    batches: Vec<(i32, i32, i64)>,
}

impl Model {
    fn append(&mut self, epoch: i16, first: i32, count: i32, at: i64) -> Result<Option<i64>, ()> {
        let last = ((i64::from(first) + i64::from(count) - 1) % (1 << 31)) as i32;
        let Some(current) = self.epoch else {
            self.epoch = Some(epoch);
            self.batches.push((first, last, at));
            return Ok(None);
        };
        if epoch == current {
            let recent = self.batches.iter().rev().take(WINDOW).find(|b| (b.0, b.1) == (first, last));
            if let Some(duplicate) = recent {
                return Ok(Some(duplicate.2));
            }
        }
        let next = self.batches.last().map_or(0, |b| ((i64::from(b.1) + 1) % (1 << 31)) as i32);
        if epoch < current || (epoch == current && first != next) || (epoch > current && first != 0) {
            return Err(());
        }
        if epoch > current {
            self.batches.clear();
            self.epoch = Some(epoch);
        }
        self.batches.push((first, last, at));
        Ok(None)
    }
}

proptest! {
    #[test]
    fn matches_the_model(
        start in prop_oneof![Just(0), Just(i32::MAX - 6)],
        steps in proptest::collection::vec((0i16..3, 0i32..12, 1i32..4), 1..60),
    ) {
        let (mut p, mut model) = (Producers::default(), Model::default());
        let mut at = 0;
        let mut epoch = 0;
        for (bump, back, count) in steps {
            let last = p.get(7).map_or(NO_SEQUENCE, Producer::last_sequence);
            let next = if last == NO_SEQUENCE { start } else { increment_sequence(last, 1) };
            // Mostly the right sequence, sometimes one from before, sometimes a new epoch.
            epoch += i16::from(bump == 2 && back == 0);
            let sequence = if back < 6 { next } else { increment_sequence(next, 6 - back) };
            let sequence = if bump == 2 && back == 0 { 0 } else { sequence };
            let got = append(&mut p, epoch, sequence, count, at);
            let want = model.append(epoch, sequence, count, at);
            match (got, want) {
                (Ok(AppendDecision::Append), Ok(None)) => at += i64::from(count),
                (Ok(AppendDecision::Duplicate(retained)), Ok(Some(first))) => prop_assert_eq!(retained.first_offset(), first),
                (Err(_), Err(())) => {}
                (got, want) => prop_assert!(false, "{:?} against {:?}", got, want),
            }
            let producer = p.get(7).unwrap();
            let mut bytes = Vec::new();
            producer.encode(&mut bytes);
            prop_assert_eq!(Producer::decode(&bytes), Some(*producer));
        }
    }
}
