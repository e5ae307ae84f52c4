//! The routes on a state in memory.

use std::net::Ipv4Addr;
use std::sync::Arc;

use http::Method;
use millrace_records::OwnedRecord;
use millrace_security::{Authorizer, Principal};
use serde_json::{Value, json};

use super::{Handler, Request, find};
use crate::error::{Code, Result};
use crate::registry::Call;
use crate::rights::{Caller, Rights};
use crate::state::State;

/// A registry without a topic, which allows everything.
#[derive(Default)]
pub struct InMemory {
    state: State,
    offset: i64,
}

impl InMemory {
    pub fn call(&mut self, call: Call) -> Result<Vec<u8>> {
        let (path, query) = call.target.split_once('?').unwrap_or((&call.target, ""));
        let found = find(&call.method, path)?;
        let caller = Caller { principal: Principal::anonymous(), address: Ipv4Addr::LOCALHOST.into() };
        let request = Request {
            context: found.context,
            parts: found.parts,
            query: form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
            body: call.body,
            rights: Rights { authorizer: Arc::new(Authorizer::allow_all()), caller, action: found.row.name },
            cluster_id: "cluster".into(),
        };

        let change = match found.row.handler {
            Handler::Constant(read) | Handler::Immutable(read) | Handler::Reads(read) => {
                return read(&request, &self.state);
            }
            Handler::Changes(decide) => decide(&request, &self.state)?,
        };
        for record in self.state.encode(&change.entries) {
            let key = Some(record.0.into());
            let value = record.1.map(Into::into);
            self.state.apply(&OwnedRecord { offset: self.offset, key, value, ..OwnedRecord::default() });
            self.offset += 1;
        }
        Ok(change.response)
    }

    pub fn send(&mut self, method: Method, target: &str, body: &Value) -> std::result::Result<Value, Code> {
        let call = Call { method, target: target.to_owned(), body: body.to_string().into() };
        self.call(call).map(|response| serde_json::from_slice(&response).unwrap()).map_err(|error| error.code)
    }

    pub fn get(&mut self, target: &str) -> std::result::Result<Value, Code> {
        self.send(Method::GET, target, &Value::Null)
    }

    #[track_caller]
    pub fn register(&mut self, subject: &str, request: &Value) -> Value {
        self.send(Method::POST, &format!("/subjects/{subject}/versions"), request).unwrap()
    }

    #[track_caller]
    pub fn import(&mut self, subject: &str, request: &Value, id: i32) {
        let mut request = request.clone();
        request["id"] = json!(id);

        self.send(Method::PUT, &format!("/mode/{subject}"), &json!({"mode": "IMPORT"})).unwrap();
        self.register(subject, &request);
        self.send(Method::PUT, &format!("/mode/{subject}"), &json!({"mode": "READWRITE"})).unwrap();
    }

    #[track_caller]
    fn erase(&mut self, subject: &str) {
        for query in ["", "?permanent=true"] {
            self.send(Method::DELETE, &format!("/subjects/{subject}{query}"), &Value::Null).unwrap();
        }
    }

    /// The subject of the version that a lookup of id 1 finds.
    fn holder_for(&mut self, subject: &str) -> std::result::Result<Value, Code> {
        self.get(&format!("/schemas/ids/1?subject={subject}")).map(|found| found["subject"].clone())
    }

    fn stale(&self) -> InMemory {
        InMemory { state: self.state.as_stale(), offset: self.offset }
    }
}

/// The request for an Avro type named `Id`.
pub fn fixed(size: u32) -> Value {
    json!({ "schema": json!({"type": "fixed", "name": "Id", "size": size}).to_string() })
}

#[test]
fn import_mode_erases_nothing_where_another_mode_stays_in_force() {
    let mut registry = InMemory::default();
    registry.register("a", &fixed(1));
    registry.send(Method::DELETE, "/subjects/a", &Value::Null).unwrap();
    registry.send(Method::PUT, "/mode", &json!({"mode": "READONLY_OVERRIDE"})).unwrap();

    registry.send(Method::PUT, "/mode/a", &json!({"mode": "IMPORT"})).unwrap();
    assert_eq!(registry.holder_for("a"), Ok(json!("a")));

    for (own, outer) in [("READONLY", "IMPORT"), ("READWRITE", "READWRITE"), ("READWRITE", "IMPORT")] {
        registry.send(Method::PUT, "/mode/a", &json!({"mode": own})).unwrap();
        registry.send(Method::PUT, "/mode", &json!({"mode": outer})).unwrap();
        assert_eq!(registry.holder_for("a"), Ok(json!("a")), "{own} {outer}");
    }

    registry.send(Method::PUT, "/mode/a", &json!({"mode": "IMPORT"})).unwrap();
    assert!(registry.holder_for("a").is_err());
}

#[test]
fn a_stale_state_answers_only_for_the_named_subject() {
    let mut registry = InMemory::default();
    registry.register("a", &fixed(1));
    registry.import(":.eu:b", &fixed(2), 1);

    for (target, is_answered) in [
        ("/schemas/ids/1", true),
        ("/schemas/ids/1?subject=a", true),
        ("/schemas/ids/1?subject=:.eu:b", true),
        ("/contexts/.eu/schemas/ids/1", true),
        ("/subjects/a/versions/1", true),
        ("/schemas/ids/1?subject=new", false),
        ("/schemas/ids/1?subject=:.eu:new", false),
        ("/schemas/ids/1?subject=b", false),
        ("/schemas/ids/1/schema?subject=new", false),
        ("/schemas/ids/1/versions?subject=new", false),
        ("/subjects/b/versions/latest", false),
    ] {
        let current = registry.get(target).unwrap();
        assert_eq!(registry.stale().get(target).ok(), is_answered.then_some(current), "{target}");
    }

    assert!(registry.send(Method::POST, "/subjects/b", &fixed(2)).is_ok());
    assert!(registry.stale().send(Method::POST, "/subjects/b", &fixed(2)).is_err());
}

#[test]
fn a_stale_state_answers_for_a_guid_with_references_only_in_the_named_subject() {
    let mut registry = InMemory::default();
    let plain = registry.register("id", &fixed(1));
    let references = json!([{"name": "Id", "subject": "id", "version": 1}]);
    let referring = registry.register("a", &json!({"schema": r#"["Id"]"#, "references": references}));

    for (version, subject, is_answered) in [(&plain, "new", true), (&referring, "a", true), (&referring, "new", false)]
    {
        let target = format!("/schemas/guids/{}?subject={subject}", version["guid"].as_str().unwrap());
        assert!(registry.get(&target).is_ok(), "{target}");
        assert_eq!(registry.stale().get(&target).is_ok(), is_answered, "{target}");
    }
}

#[test]
fn no_kind_of_permanent_deletion_gives_an_id_the_default_schema() {
    let permanent = |path: &str| (Method::DELETE, format!("{path}?permanent=true"), Value::Null);
    let import = (Method::PUT, "/mode/:.eu:t".to_owned(), json!({"mode": "IMPORT"}));

    for (method, target, body) in [permanent("/subjects/:.eu:t"), permanent("/subjects/:.eu:t/versions/1"), import] {
        let mut registry = InMemory::default();
        registry.register("other", &fixed(1));
        registry.import(":.eu:t", &fixed(2), 1);
        registry.send(Method::DELETE, "/subjects/:.eu:t", &Value::Null).unwrap();
        registry.send(method, &target, &body).unwrap();

        assert_eq!(registry.holder_for("t"), Err(Code::SCHEMA_NOT_FOUND), "{target}");
        assert_eq!(registry.holder_for("unrelated"), Ok(json!("other")), "{target}");
        assert_eq!(registry.register("t", &fixed(1))["id"], json!(2), "{target}");

        registry.import(":.eu:t", &fixed(2), 1);
        assert_eq!(registry.holder_for("t"), Ok(json!(":.eu:t")), "{target}");
    }
}

#[test]
fn a_lookup_finds_an_erased_id_only_with_the_same_schema() {
    // The first subject is erased. All have id 1, for a schema of the given size.
    let cases = [
        (vec![("t", 1), (":.eu:t", 2)], None),
        (vec![("t", 1), (":.eu:t", 2), ("other", 1)], Some("other")),
        (vec![("t", 1), (":.eu:t", 1)], Some(":.eu:t")),
        (vec![(":.eu:t", 1), ("other", 1)], Some("other")),
        (vec![(":.eu:t", 1), (":.us:t", 1), ("other", 2)], Some(":.us:t")),
    ];

    for (subjects, expected) in cases {
        let mut registry = InMemory::default();
        for (subject, size) in &subjects {
            registry.import(subject, &fixed(*size), 1);
        }

        registry.erase(subjects[0].0);
        assert_eq!(registry.holder_for("t").ok(), expected.map(Value::from), "{subjects:?}");
    }
}

fn protobuf(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": text})
}

/// The printer puts repeated members of an option into a list, which doubles the levels.
#[test]
fn a_schema_is_refused_if_its_stored_text_would_not_parse() {
    let request = protobuf(&format!("option (x) = {}1{};", "{ a: 1 a: ".repeat(20), " }".repeat(20)));

    let mut registry = InMemory::default();
    for target in ["/subjects/a/versions", "/compatibility/subjects/a/versions"] {
        assert_eq!(registry.send(Method::POST, target, &request), Err(Code::INVALID_SCHEMA), "{target}");
    }
}

#[test]
fn a_version_that_an_earlier_release_has_printed_is_still_found() {
    let float = |default: &str| format!("message M {{ optional float a = 1 [default = {default}]; }}");
    let proto2 = |values: &str| format!("enum E {{ {values} }}");
    let proto3 = |values: &str| format!(r#"syntax = "proto3"; enum E {{ {values} }}"#);
    let aliases = |values: &str| proto3(&format!("option allow_alias = true; {values}"));

    // A registration gives the proto2 enum its default back, and aliases their order, in a new version.
    for (stored, written, registered_version) in [
        (float("340282350000000000000000000000000000000"), float("3.4028235e38"), 1),
        (proto3("N = -1; Z = 0;"), proto3("Z = 0; N = -1;"), 1),
        (proto2("A = 1; B = 2;"), proto2("B = 2; A = 1;"), 2),
        (aliases("A = 0; Z = 0; B = 1; Y = 1;"), aliases("Z = 0; A = 0; Y = 1; B = 1;"), 2),
    ] {
        let mut registry = InMemory::default();
        registry.send(Method::PUT, "/mode/a", &json!({"mode": "IMPORT"})).unwrap();
        registry.register("a", &json!({"schemaType": "PROTOBUF", "schema": stored, "id": 1}));
        registry.send(Method::PUT, "/mode/a", &json!({"mode": "READWRITE"})).unwrap();

        let found = registry.send(Method::POST, "/subjects/a?normalize=true", &protobuf(&written)).unwrap();
        assert_eq!(found["schema"], json!(stored));
        let registered = registry.send(Method::POST, "/subjects/a/versions?normalize=true", &protobuf(&written));
        assert_eq!(registered.unwrap()["version"], json!(registered_version), "{written}");
    }
}

#[test]
fn a_deletion_follows_an_alias_unless_the_request_refuses_it() {
    for target in ["/subjects/old", "/subjects/old/versions/1", "/subjects/old/versions/latest"] {
        let mut registry = InMemory::default();
        registry.register("new", &fixed(1));
        registry.send(Method::PUT, "/config/old", &json!({"alias": "new"})).unwrap();

        let refused = registry.send(Method::DELETE, &format!("{target}?refuseAlias=true"), &Value::Null);
        assert_eq!(refused, Err(Code::NOT_PERMITTED), "{target}");
        assert_eq!(registry.get("/subjects"), Ok(json!(["new"])));

        registry.send(Method::DELETE, target, &Value::Null).unwrap();
        assert_eq!(registry.get("/subjects"), Ok(json!([])));
    }
}
