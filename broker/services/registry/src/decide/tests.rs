//! The decisions as tables. The numbers of the errors are those of Confluent's API.

use millrace_records::OwnedRecord;
use serde_json::{Value, json};

use super::Deletion::{Permanent, Soft};
use super::*;
use crate::messages::ConfigUpdate;
use crate::model::Mode;
use crate::state::{Entry, Key, Record, State};

/// Applies each decision through the records that would store it.
#[derive(Default)]
struct Subjects {
    state: State,
    offset: i64,
    log: Vec<OwnedRecord>,
}

impl Subjects {
    fn apply(&mut self, entries: &[Entry]) {
        for record in self.state.encode(entries) {
            self.append(record);
        }
    }

    fn append(&mut self, record: Record) {
        let key = Some(record.0.into());
        let value = record.1.map(Into::into);
        let record = OwnedRecord { offset: self.offset, key, value, ..OwnedRecord::default() };

        self.state.apply(&record);
        self.log.push(record);
        self.offset += 1;
    }

    /// The state of a broker that starts after compaction has removed the tombstones.
    fn replay_compacted(&self) -> State {
        let mut restarted = State::default();
        for (index, record) in self.log.iter().enumerate() {
            if record.value.is_some() && self.log[index + 1..].iter().all(|later| later.key != record.key) {
                restarted.apply(record);
            }
        }
        restarted
    }

    /// Returns the id and the version number.
    fn register(&mut self, subject: &str, request: Value) -> Result<(i32, i32), u32> {
        let request = serde_json::from_value(request).unwrap();
        let (version, entries) = register(&self.state, subject, &request, false).map_err(|error| error.code.0)?;
        self.apply(&entries);
        Ok((version.id, version.number))
    }

    fn import(&mut self, subject: &str, type_name: &str, id: i32) {
        self.set_mode(subject, Mode::Import).unwrap();
        self.register(subject, json!({ "schema": avro(type_name)["schema"], "id": id })).unwrap();
        self.set_mode(subject, Mode::Readwrite).unwrap();
    }

    /// Without a number, deletes the subject.
    fn delete(&mut self, subject: &str, number: Option<i32>, deletion: Deletion) -> Result<(), u32> {
        let entries = match number {
            Some(number) => delete_version(&self.state, self.state.version(subject, number).unwrap(), deletion),
            None => delete_subject(&self.state, subject, deletion).map(|(_, entries)| entries),
        };
        self.apply(&entries.map_err(|error| error.code.0)?);
        Ok(())
    }

    fn set_level(&mut self, scope: &str, level: &str) -> Result<(), u32> {
        let update = ConfigUpdate { compatibility: Some(level.to_owned()), ..ConfigUpdate::default() };
        let (_, entries) = set_config(&self.state, scope, &update).map_err(|error| error.code.0)?;
        self.apply(&entries);
        Ok(())
    }

    fn set_mode(&mut self, scope: &str, mode: Mode) -> Result<(), u32> {
        let entries = set_mode(&self.state, scope, mode, false).map_err(|error| error.code.0)?;
        self.apply(&entries);
        Ok(())
    }
}

fn avro(type_name: &str) -> Value {
    json!({ "schema": json!(type_name).to_string() })
}

#[test]
fn ids_belong_to_a_context_and_version_numbers_to_a_subject() {
    let steps = [
        ("a", "int", Ok((1, 1))),
        ("a", "long", Ok((2, 2))),
        ("a", "int", Ok((1, 1))),
        ("b", "long", Ok((2, 1))),
        (":.other:a", "long", Ok((3, 1))),
        ("c", "no such type", Err(42201)),
        ("line\nbreak", "int", Err(42208)),
        (":.other:", "int", Err(42208)),
        ("c", "string", Ok((4, 1))),
    ];

    let mut subjects = Subjects::default();
    for (subject, schema, expected) in steps {
        assert_eq!(subjects.register(subject, avro(schema)), expected, "{schema} under {subject}");
    }
}

#[test]
fn a_new_id_is_above_those_of_all_contexts_unless_they_are_nearly_used_up() {
    let mut subjects = Subjects::default();
    subjects.import(":.low:a", "int", 70);
    subjects.import(":.high:a", "int", 80);
    subjects.import(":.high:b", "long", i32::MAX - 1);

    for (subject, schema, expected) in [
        ("c", "string", Ok((81, 1))),
        (":.high:c", "string", Ok((i32::MAX, 1))),
        (":.high:d", "bytes", Err(42205)),
        (":.low:c", "string", Ok((82, 1))),
        (":.new:c", "string", Ok((83, 1))),
    ] {
        assert_eq!(subjects.register(subject, avro(schema)), expected, "{schema} under {subject}");
    }
}

#[test]
fn an_id_is_not_reused_where_it_finds_another_schema() {
    let mut subjects = Subjects::default();
    subjects.import("o", "int", 1);
    subjects.import(":.eu:y", "string", 1);
    subjects.import(":.us:same", "int", 1);
    subjects.import(":.us:other", "bytes", 2);
    subjects.import(":.eu:own", "double", 2);

    for (subject, schema, id, reason) in [
        ("y", "int", 3, "it would hide :.eu:y"),
        ("z", "int", 1, "no other context has that name"),
        ("same", "int", 1, "the other context has the same schema"),
        (":.us:y", "int", 4, "the lookup would become ambiguous"),
        (":.eu:x", "string", 5, "the lookup falls back to the default context"),
        (":.eu:w", "string", 5, "the second id has one meaning"),
        (":.eu:v", "double", 2, "the lookup finds nothing"),
    ] {
        assert_eq!(subjects.register(subject, avro(schema)), Ok((id, 1)), "{subject}: {reason}");
    }
}

#[test]
fn compaction_frees_no_id_for_another_context() {
    let mut subjects = Subjects::default();
    subjects.register(":.eu:a", avro("int")).unwrap();
    subjects.delete(":.eu:a", None, Soft).unwrap();
    subjects.log.clear();
    subjects.delete(":.eu:a", None, Permanent).unwrap();

    let mut restarted = Subjects::default();
    for record in &subjects.log {
        restarted.state.apply(record);
    }
    assert_eq!(restarted.register("a", avro("string")), Ok((2, 1)));
}

#[test]
fn an_erased_id_outlasts_its_context_and_compaction() {
    let mut subjects = Subjects::default();
    subjects.import("other", "int", 1);
    subjects.import(":.eu:t", "string", 1);
    subjects.delete(":.eu:t", None, Soft).unwrap();
    subjects.delete(":.eu:t", None, Permanent).unwrap();
    let entries = delete_context(&subjects.state, ":.eu:").unwrap();
    subjects.apply(&entries);

    let restarted = subjects.replay_compacted();
    assert!(restarted.lookup("t", 1).is_empty());
    assert_eq!(restarted.lookup("unrelated", 1).len(), 1);
}

#[test]
fn erasing_one_of_two_meanings_selects_neither() {
    let mut subjects = Subjects::default();
    subjects.import(":.eu:t", "string", 1);
    subjects.import(":.us:t", "int", 1);
    for deletion in [Soft, Permanent] {
        subjects.delete(":.eu:t", None, deletion).unwrap();
    }
    assert!(subjects.state.lookup("t", 1).is_empty());
    assert_eq!(subjects.state.lookup(":.us:t", 1).len(), 1);

    subjects.import(":.eu:t", "string", 1);
    assert_eq!(subjects.state.lookup("t", 1).len(), 2);
}

#[test]
fn an_id_erased_with_two_schemas_matches_neither() {
    for is_clients_deletion in [false, true] {
        // The erased schemas, each with the number of versions that the lookup then finds.
        for steps in [[("string", 0), ("int", 0)], [("int", 1), ("string", 0)], [("int", 1), ("int", 1)]] {
            let mut subjects = Subjects::default();
            subjects.append(subjects.state.fix_ids().unwrap());
            subjects.import("other", "long", 1);
            subjects.import(":.us:t", "int", 1);

            for (type_name, found) in steps {
                subjects.import(":.eu:t", type_name, 1);
                subjects.delete(":.eu:t", None, Soft).unwrap();
                if is_clients_deletion {
                    let clearing = Entry::ClearSubject { scope: ":.eu:t".to_owned() };
                    subjects.append(State::default().encode(&[clearing]).remove(0));
                    subjects.apply(&subjects.state.resolve_conflict());
                } else {
                    subjects.delete(":.eu:t", None, Permanent).unwrap();
                }

                for state in [&subjects.state, &subjects.replay_compacted()] {
                    assert_eq!(state.lookup("t", 1).len(), found, "{steps:?} {is_clients_deletion}");
                }
            }
        }
    }
}

#[test]
fn a_clients_deletion_erases_a_colliding_id_for_good() {
    let tombstone = || Entry::Tombstone(Key::Schema { subject: ":.eu:t".to_owned(), version: 1 });
    let clearing = || Entry::ClearSubject { scope: ":.eu:t".to_owned() };

    for (entry, has_fixed_ids) in [(tombstone(), true), (tombstone(), false), (clearing(), true), (clearing(), false)] {
        let mut subjects = Subjects::default();
        if has_fixed_ids {
            subjects.append(subjects.state.fix_ids().unwrap());
        }
        subjects.import("other", "int", 1);
        subjects.import(":.eu:t", "string", 1);
        subjects.delete(":.eu:t", None, Soft).unwrap();

        // An empty state adds none of the registry's own records.
        subjects.append(State::default().encode(&[entry]).remove(0));
        assert!(subjects.state.lookup("t", 1).is_empty());

        if let Some(marker) = subjects.state.fix_ids() {
            subjects.append(marker);
        }
        subjects.apply(&subjects.state.resolve_conflict());
        assert!(!subjects.state.has_conflicts());
        assert!(subjects.replay_compacted().lookup("t", 1).is_empty());
    }
}

/// Avro promotes `int` to `long` and to `double`, and `string` and `bytes` to each other.
#[test]
fn a_level_selects_the_direction_and_the_versions() {
    let cases = [
        ("NONE", "int", "string", true),
        ("BACKWARD", "int", "long", true),
        ("BACKWARD", "long", "int", false),
        ("FORWARD", "int", "long", false),
        ("FORWARD", "long", "int", true),
        ("FULL", "int", "long", false),
        ("FULL", "long", "int", false),
        ("FULL", "int string", "bytes", true),
        ("FULL_TRANSITIVE", "int string", "bytes", false),
        ("BACKWARD", "string int", "long", true),
        ("BACKWARD_TRANSITIVE", "string int", "long", false),
        ("BACKWARD_TRANSITIVE", "int long", "double", true),
        ("FORWARD_TRANSITIVE", "string long", "int", false),
        ("FORWARD_TRANSITIVE", "double long", "int", true),
    ];

    for (level, earlier, schema, is_compatible) in cases {
        let mut subjects = Subjects::default();
        subjects.set_level("", "NONE").unwrap();
        for version in earlier.split(' ') {
            subjects.register("a", avro(version)).unwrap();
        }

        subjects.set_level("a", level).unwrap();
        let expected = if is_compatible { None } else { Some(40901) };
        assert_eq!(subjects.register("a", avro(schema)).err(), expected, "{schema} after {earlier} at {level}");
    }
}

#[test]
fn a_permanent_deletion_follows_a_soft_one_and_frees_no_id() {
    for (number, not_yet_deleted, already_deleted) in [(None, 40405, 40404), (Some(1), 40407, 40406)] {
        let mut subjects = Subjects::default();
        subjects.register("a", avro("int")).unwrap();

        let results = [Permanent, Soft, Soft, Permanent].map(|deletion| subjects.delete("a", number, deletion));
        assert_eq!(results, [Err(not_yet_deleted), Ok(()), Err(already_deleted), Ok(())]);
        assert_eq!(subjects.delete("a", None, Soft), Err(40401));
        assert_eq!(subjects.register("a", avro("string")), Ok((2, 1)));
    }
}

#[test]
fn a_referenced_version_is_deleted_after_its_referrer() {
    let referrer = json!({
        "schema": r#"{"type": "array", "items": "Id"}"#,
        "references": [{ "name": "Id", "subject": "id", "version": 1 }],
    });

    for number in [None, Some(1)] {
        let mut subjects = Subjects::default();
        subjects.register("id", json!({ "schema": r#"{"type": "fixed", "name": "Id", "size": 4}"# })).unwrap();
        subjects.register("list", referrer.clone()).unwrap();

        for deletion in [Soft, Permanent] {
            let results = ["id", "list", "id"].map(|subject| subjects.delete(subject, number, deletion));
            assert_eq!(results, [Err(42206), Ok(()), Ok(())], "{deletion:?} of {number:?}");
        }
    }
}

#[test]
fn a_read_only_scope_refuses_changes_and_returns_existing_versions() {
    for scope in ["a", ""] {
        let mut subjects = Subjects::default();
        subjects.register("a", avro("int")).unwrap();
        subjects.set_mode(scope, Mode::Readonly).unwrap();

        assert_eq!(subjects.register("a", avro("int")), Ok((1, 1)));
        assert_eq!(subjects.register("a", avro("long")), Err(42205));
        assert_eq!(subjects.delete("a", None, Soft), Err(42205));
        assert_eq!(subjects.set_level("a", "NONE"), Err(42205));
        assert_eq!(subjects.register("b", avro("int")).is_ok(), scope == "a");
    }
}

#[test]
fn an_import_overwrites_no_id_and_no_version() {
    let steps = [
        ("a", "int", Some(7), 3, Ok((7, 3))),
        ("a", "int", Some(7), 3, Ok((7, 3))),
        ("a", "string", Some(7), 4, Err(42205)),
        ("a", "string", Some(8), 3, Err(42205)),
        ("a", "string", None, 4, Err(42205)),
        ("a", "string", Some(8), 4, Ok((8, 4))),
        ("b", "long", Some(20), 1, Err(42205)),
        ("b", "long", None, 0, Ok((9, 1))),
    ];

    let mut subjects = Subjects::default();
    subjects.set_mode("a", Mode::Import).unwrap();
    for (subject, schema, id, version, expected) in steps {
        let request = json!({ "schema": avro(schema)["schema"], "id": id, "version": version });
        assert_eq!(subjects.register(subject, request), expected, "{schema} as {id:?}, version {version} of {subject}");
    }

    assert_eq!(subjects.set_mode("b", Mode::Import), Err(42205));
}

/// A replica that has lagged has the old records, and only the compacted form of the later ones.
#[test]
fn a_compacted_tombstone_revives_no_version() {
    let mut registry = Subjects::default();
    registry.append(registry.state.fix_ids().unwrap());
    registry.register("a", avro("int")).unwrap();
    let mut lagging = registry.state.clone();
    registry.log.clear();

    for text in ["string", "bytes"] {
        registry.delete("a", None, Soft).unwrap();
        registry.delete("a", None, Permanent).unwrap();
        registry.set_mode("", Mode::Import).unwrap();
        registry.register("a", json!({"schema": json!(text).to_string(), "id": 1, "version": 1})).unwrap();
    }

    for (index, record) in registry.log.iter().enumerate() {
        if registry.log[index + 1..].iter().all(|later| later.key != record.key) {
            lagging.apply(record);
        }
    }
    assert_eq!(&*lagging.version("a", 1).unwrap().definition.text, r#""bytes""#);
    assert!(!lagging.has_conflicts());
}
