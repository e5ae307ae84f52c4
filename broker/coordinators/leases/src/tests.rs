//! The state machine against its own log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_coordinator::{Effects, Now, Records, ReplayRecord, StateMachine};
use proptest::prelude::*;

use crate::limits::{MAX_BATCH_BYTES, TOKEN_LIFETIME_MS};
use crate::state::State;
use crate::*;

const NOW: Now = Now { wall_ms: 0, monotonic_ms: 0 };

type Log = Vec<(Bytes, Option<Bytes>)>;

fn empty() -> State {
    State::new(Arc::new(Settings { commit_timeout: Duration::ZERO, max_batch_bytes: MAX_BATCH_BYTES }))
}

fn entries(records: &Records) -> Log {
    records.iter().map(|(key, value)| (Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice))).collect()
}

/// The state, and the records that it writes once it is loaded.
fn load(log: &[(Bytes, Option<Bytes>)]) -> (State, Log) {
    let mut state = empty();
    for (key, value) in log.iter().cloned() {
        state.replay(ReplayRecord { offset: 0, key: Some(key), value, transactional_producer: None }, NOW).unwrap();
    }

    let mut effects = Effects::default();
    state.on_loaded(NOW, &mut effects);
    (state, entries(&effects.records))
}

fn compacted(log: &Log) -> Log {
    let latest: BTreeMap<_, _> = log.iter().enumerate().map(|(offset, (key, _))| (key, offset)).collect();
    let kept = log.iter().enumerate().filter(|(offset, (key, value))| latest[key] == *offset && value.is_some());
    kept.map(|(_, entry)| entry.clone()).collect()
}

fn text(value: &str) -> Value {
    Value::Text(value.to_owned())
}

fn create(name: &str, id: u64) -> Command {
    Command::CreateTable { name: name.to_owned(), definition: Definition { id, key: "k".into(), ..Default::default() } }
}

fn write(table: &str, key: &str, action: Action) -> Write {
    Write { table: table.to_owned(), item: [("k".into(), text(key))].into(), condition: Condition::ALWAYS, action }
}

fn set(table: &str, key: &str, value: Value) -> Command {
    let action = Action::Update([("v".to_owned(), Update::Set(value))].into());
    Command::Write { writes: vec![write(table, key, action)], token: None }
}

fn command(state: &State, id: u64, choices: [u8; 4]) -> Command {
    let [kind, table, key, value] = choices.map(|choice| choice % 8);
    let name = format!("t{}", table % 2);
    let key = (key % 4).to_string();
    let current = state.tables.get(&name).map(|table| table.definition.clone()).unwrap_or_default();

    match kind {
        0 => create(&name, id),
        1 if value == 0 => Command::DeleteTable { name, id: current.id, version: current.version },
        1 => {
            let index = (value > 3).then(|| Index { name: "i".into(), attribute: "v".into() });
            Command::AlterTable { name, definition: Definition { index, version: current.version + 1, ..current } }
        }
        2 => Command::Write { writes: vec![write(&name, &key, Action::Delete)], token: None },
        3 => {
            let checked = Write { condition: Condition::Exists("v".into()), ..write("t0", "0", Action::Check) };
            Command::Write { writes: vec![write(&name, &key, Action::Put), checked], token: None }
        }
        _ => set(&name, &key, if value == 0 { Value::Null } else { text(&(value % 3).to_string()) }),
    }
}

proptest! {
    #[test]
    fn a_replay_restores_the_tables_and_a_refusal_writes_nothing(steps: Vec<[u8; 4]>) {
        let mut state = empty();
        let mut log = Log::new();
        for (choices, id) in steps.into_iter().zip(1..) {
            let mut records = Records::default();
            let command = codec::decode(&codec::encode(&command(&state, id, choices))).unwrap();
            let outcome = state.execute(&command, 0, &mut records);
            prop_assert!(outcome.is_ok() || records.is_empty());
            log.extend(entries(&records));
        }

        prop_assert_eq!(&load(&log).0.tables, &state.tables);
        prop_assert_eq!(&load(&compacted(&log)).0.tables, &state.tables);
    }
}

#[test]
fn an_interrupted_deletion_is_finished_and_leaves_nothing_to_a_successor() {
    let mut state = empty();
    let mut records = Records::default();
    for command in
        [create("t", 1), set("t", "a", text("x")), Command::DeleteTable { name: "t".into(), id: 1, version: 0 }]
    {
        state.execute(&command, 0, &mut records).unwrap();
    }
    let mut log = entries(&records);
    let lost = log.pop().unwrap();

    let mut records = Records::default();
    state.execute(&create("t", 2), 0, &mut records).unwrap();
    log.extend(entries(&records));

    let (loaded, written) = load(&log);
    assert!(loaded.tables["t"].items.is_empty());
    assert_eq!(written, [lost]);
}

#[test]
fn a_token_applies_once_until_it_expires() {
    let add = Action::Update([("n".to_owned(), Update::Add(Value::Number("1".parse().unwrap())))].into());
    let transaction = |digest| Command::Write {
        writes: vec![write("t", "a", add.clone())],
        token: Some(Token { text: "token".into(), digest }),
    };
    let mut records = Records::default();
    let mut state = empty();
    state.execute(&create("t", 1), 0, &mut records).unwrap();
    state.execute(&transaction(1), 0, &mut records).unwrap();

    let (mut state, _) = load(&entries(&records));
    assert_eq!(state.execute(&transaction(1), 0, &mut records), Ok(Outcome::Written(Vec::new())));
    assert_eq!(state.execute(&transaction(2), 0, &mut records), Err(Refusal::TokenMismatch));

    state.expire(Now { wall_ms: TOKEN_LIFETIME_MS + 1, ..NOW }, &mut Effects::default());
    state.execute(&transaction(2), 0, &mut records).unwrap();
    assert_eq!(state.tables["t"].items["a"].decode().unwrap()["n"], Value::Number("2".parse().unwrap()));
}

#[test]
fn one_user_leaves_bytes_tables_and_transactions_to_the_others() {
    let mut state = empty();
    let mut run = |command: Command| state.execute(&command, 0, &mut Records::default());
    let create = |user: &str, id: u64| {
        let definition = Definition { id, key: "k".into(), creator: Some(user.to_owned()), ..Default::default() };
        Command::CreateTable { name: format!("{user}{id}"), definition }
    };
    let transact = |table: &str, text: String| Command::Write {
        writes: vec![write(table, "k", Action::Check)],
        token: Some(Token { text, digest: 0 }),
    };
    let large = || Value::Binary(vec![0; 399 << 10].into());

    assert_eq!((0..).find(|id| run(create("a", *id)).is_err()), Some(1000));
    assert_eq!((0..).find(|id: &u32| run(transact("a0", id.to_string())).is_err()), Some(10_000));
    assert_eq!((0..1000).find_map(|id| run(set(&format!("a{id}"), "k", large())).err()), Some(Refusal::StorageFull));

    run(create("b", 2000)).unwrap();
    run(transact("b2000", "other".into())).unwrap();
    run(set("b2000", "k", large())).unwrap();
}

#[test]
fn full_tables_refuse_only_growth() {
    let large = || Value::Binary(vec![0; 399 << 10].into());
    let mut state = empty();
    let mut run = |command: Command| state.execute(&command, 0, &mut Records::default());
    let mut refusals = Vec::new();
    for (name, id) in [("a", 1), ("b", 2), ("c", 3)] {
        run(create(name, id)).unwrap();
        refusals.extend((0..).find_map(|key: u32| run(set(name, &key.to_string(), large())).err()));
    }

    assert_eq!(refusals, [Refusal::TableFull("a".into()), Refusal::TableFull("b".into()), Refusal::StorageFull]);
    assert!(run(set("a", "0", Value::Binary(vec![1; 399 << 10].into()))).is_ok());
    let deletions = (0..11).map(|key| write("a", &key.to_string(), Action::Delete)).collect();
    assert_eq!(run(Command::Write { writes: deletions, token: None }), Err(Refusal::BatchTooLarge(MAX_BATCH_BYTES)));

    run(Command::DeleteTable { name: "a".into(), id: 1, version: 0 }).unwrap();
    assert!(run(set("c", "new", large())).is_ok());
}

#[test]
fn the_stored_format_is_stable() {
    let values = [
        text("s"),
        Value::Number("-1.5".parse().unwrap()),
        Value::Binary(vec![7].into()),
        Value::Bool(true),
        Value::Null,
        Value::TextSet(["m".to_owned()].into()),
        Value::Map([("e".to_owned(), Value::List(Vec::new()))].into()),
    ];
    let index = Some(Index { name: "i".into(), attribute: "o".into() });
    let definition =
        Definition { id: 1, version: 2, key: "k".into(), index, details: "d".into(), ..Default::default() };
    let action = Action::Update([("v".to_owned(), Update::Set(Value::List(values.into())))].into());
    let token = Some(Token { text: "x".into(), digest: 3 });

    let mut state = empty();
    let mut records = Records::default();
    state.execute(&Command::CreateTable { name: "t".into(), definition }, 0, &mut records).unwrap();
    state.execute(&Command::Write { writes: vec![write("t", "a", action)], token }, 4, &mut records).unwrap();

    let expected: [(&[u8], &[u8]); 3] = [
        (b"\0t", b"\xa5bid\x01gversion\x02ckeyakeindex\xa2dnameaiiattributeaogdetailsad"),
        (
            b"\x01\0\0\0\0\0\0\0\x01a",
            b"\xa2ak\xa1aSaaav\xa1aL\x87\xa1aSas\xa1aNd-1.5\xa1aBA\x07\xa1dBOOL\xf5dNULL\xa1bSS\x81am\xa1aM\xa1ae\xa1aL\x80",
        ),
        (b"\x02x", b"\xa2fdigest\x03eat_ms\x04"),
    ];
    assert_eq!(entries(&records), expected.map(|(key, value)| (key.into(), Some(value.into()))));
}
