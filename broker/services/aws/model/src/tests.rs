//! Decoding and validation, in both encodings.

use serde_json::{Value, json};

use crate::bounds::ANY;
use crate::decode::{Decode, from_cbor, from_json};
use crate::error::InputError;
use crate::kinesis::{AddTagsToStreamInput, CreateStreamInput, PutRecordsInput};
use crate::msk::BrokerNodeGroupInfo;
use crate::values::Secret;

structure!(Strict [strict: true, ignored: &["Hint"], unsupported: &[("Vpc", "omit it")]] {
    size: u32 = "Size" [alias: Some("SizeUpdate"), bounds: ANY.max(9), default: Some("5")],
    password: Option<Secret> = "Password",
});

fn decode<T: Decode + PartialEq>(input: &Value) -> Result<T, InputError> {
    let mut cbor = Vec::new();
    ciborium::into_writer(input, &mut cbor).unwrap();

    let decoded = from_json(input.to_string().as_bytes());
    assert!(from_cbor(&cbor) == decoded, "the encodings differ on {input}");
    decoded
}

fn refusal<T: Decode + PartialEq>(input: Value) -> String {
    decode::<T>(&input).err().unwrap().to_string()
}

#[test]
fn a_violation_names_its_member_and_its_bound() {
    let cases = [
        (json!({}), "StreamName is required"),
        (json!({"StreamName": null}), "StreamName is required"),
        (json!({"StreamName": ""}), "StreamName must have a length from 1 to 128"),
        (json!({"StreamName": "a\n"}), "StreamName must match [a-zA-Z0-9_.-]+"),
        (json!({"ShardCount": 0}), "ShardCount must be an integer of at least 1"),
        (
            json!({"StreamModeDetails": {"StreamMode": "x"}}),
            "StreamModeDetails.StreamMode must be one of PROVISIONED, ON_DEMAND",
        ),
        (json!([]), "the body must be an object"),
    ];
    for (input, message) in cases {
        assert_eq!(refusal::<CreateStreamInput>(input), message);
    }

    let tags = json!({"Tags": {"": ""}});
    assert_eq!(refusal::<AddTagsToStreamInput>(tags), "Tags.key must have a length from 1 to 128");
}

#[test]
fn a_message_does_not_repeat_the_value() {
    assert_eq!(refusal::<Strict>(json!({"Password": 123_456})), "Password must be a string");
}

#[test]
fn a_long_list_is_refused_before_its_end_is_read() {
    let body = format!(r#"{{"Records":[{} never read"#, r#"{"Data":"","PartitionKey":"k"},"#.repeat(501));
    let error = from_json::<PutRecordsInput>(body.as_bytes()).err().unwrap();
    assert_eq!(error.to_string(), "Records must have a length from 1 to 500");
}

#[test]
fn broken_syntax_is_no_violation() {
    for body in [&b"{\"Size\":"[..], b"{} {}"] {
        assert!(matches!(from_json::<Strict>(body), Err(InputError::Malformed(_))));
    }
    assert!(matches!(from_cbor::<Strict>(b"\xa1\x64Size"), Err(InputError::Malformed(_))));
}

#[test]
fn only_requests_are_strict() {
    assert_eq!(decode::<Strict>(&json!({"Hint": 1, "Vpc": null})).unwrap().size, 5);
    assert_eq!(decode::<Strict>(&json!({"SizeUpdate": 7})).unwrap().size, 7);
    assert_eq!(refusal::<Strict>(json!({"Size": -1})), "Size must be an integer from 0 to 9");
    assert_eq!(refusal::<Strict>(json!({"Vpc": {}})), "Vpc is not supported: omit it");
    assert_eq!(refusal::<Strict>(json!({"Sise": 1})), "Sise is an unknown field");

    let stored: Strict = serde_json::from_value(json!({"Size": 10, "Vpc": {}, "Later": 1})).unwrap();
    assert_eq!(json!(stored), json!({"Size": 10}));
}

#[test]
fn an_empty_json_list_is_an_empty_structure() {
    let group = |storage: Value| {
        let body = json!({"clientSubnets": ["a"], "instanceType": "kafka.m5.large", "storageInfo": storage});
        from_json::<BrokerNodeGroupInfo>(body.to_string().as_bytes())
    };

    for storage in [json!([]), json!({"ebsStorageInfo": []})] {
        assert!(group(storage).unwrap() == group(json!({})).unwrap());
    }
    assert_eq!(from_json::<Strict>(b"[]").unwrap().size, 5);
    assert_eq!(group(json!([1])).err().unwrap().to_string(), "storageInfo must be an object");
}
