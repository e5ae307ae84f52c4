//! Removes the credentials from a snapshot that cannot be encrypted.

use std::collections::BTreeSet;

use millrace_controller::encode_metadata;
use millrace_metadata::config::{broker, hide_url_credentials, properties};
use millrace_metadata::document::{Document, FIREHOSE_KEY_PREFIX, VIDEO_KEY_PREFIX};
use millrace_metadata::link::{LinkState, StoredCredentials};
use millrace_metadata::record::ConfigChange;
use millrace_metadata::{Image, Record};
use serde::Deserialize;
use serde_json::Value;

/// The members of a Firehose destination that are secrets.
const SECRET_MEMBERS: [&str; 3] = ["Password", "HECToken", "AccessKey"];

/// Returns the encoded metadata, and what it lacks.
pub fn without_credentials(image: &mut Image) -> (Vec<u8>, Vec<String>) {
    let mut omitted = BTreeSet::new();

    let documents: Vec<_> = image.documents().under("").cloned().collect();
    for document in documents {
        let Some(what) = with_plain_secret(&document) else { continue };
        omitted.insert(what);
        // Nothing can read the topic without its document.
        let mut without_topic = image.clone();
        if let Some(id) = document.topic {
            without_topic.apply(&Record::RemoveTopic { id });
        }
        // The last tiered topic stays, because its removal would drop the heads of all others.
        if without_topic.tiering().has_topics() == image.tiering().has_topics() {
            *image = without_topic;
        }
        image.apply(&Record::RemoveDocument { key: document.key.clone() });
    }

    let metadata = encode_metadata(image, |record| filter(record, &mut omitted));
    (metadata, omitted.into_iter().collect())
}

fn filter(mut record: Record, omitted: &mut BTreeSet<String>) -> Option<Record> {
    let what = match &mut record {
        // A restore needs none of these, and error messages may quote settings.
        Record::ScramDecoy(_) | Record::Operation(_) | Record::RevisionReport(_) => return None,
        Record::ScramUser(user) => format!("SCRAM user {}", user.name),
        Record::DelegationToken(_) => "the delegation tokens".to_owned(),
        Record::Config(change) if change.value.as_deref().is_some_and(|value| is_secret(&change.key, value)) => {
            describe_setting(change)
        }
        Record::Link(link) if link.spec.credentials.is_plain_text() => {
            // Without them the link would connect in plain text, so it waits for `link alter` and `link resume`.
            link.spec.credentials = StoredCredentials::default();
            if link.state == LinkState::Active {
                link.state = LinkState::Paused;
            }
            omitted.insert(format!("the credentials of link {}", link.name));
            return Some(record);
        }
        Record::Revision(new) => {
            let text = &mut new.revision.properties;
            for entry in properties::parse(text).ok()?.iter().filter(|entry| is_secret(&entry.key, &entry.value)) {
                *text = properties::without(text, &entry.key).ok()?;
                omitted.insert(format!("setting {} of configuration {}", entry.key, new.id));
            }
            return Some(record);
        }
        Record::AppliedRevision(applied) => {
            for (key, value) in &mut applied.overwritten {
                if value.take_if(|value| is_secret(key, value)).is_some() {
                    omitted.insert(format!("the value of {key} that the applied configuration replaced"));
                }
            }
            return Some(record);
        }
        _ => return Some(record),
    };

    omitted.insert(what);
    None
}

fn describe_setting(change: &ConfigChange) -> String {
    let ConfigChange { resource, key, .. } = change;
    if resource.name.is_empty() {
        format!("setting {key} of the cluster")
    } else {
        format!("setting {key} of {} {}", resource.kind.to_string().to_lowercase(), resource.name)
    }
}

fn is_secret(key: &str, value: &str) -> bool {
    broker::find(broker::base_name(key).unwrap_or(key)).is_some_and(|def| def.sensitive()) || has_url_secret(value)
}

fn has_url_secret(value: &str) -> bool {
    hide_url_credentials(value) != value
}

#[derive(Deserialize)]
struct VideoStream {
    data_key: DataKey,
}

#[derive(Deserialize)]
struct DataKey {
    master_key_id: Option<String>,
}

#[derive(Deserialize)]
struct DeliveryStream {
    destination: Destination,
}

#[derive(Deserialize)]
struct Destination {
    members: Value,
    encrypted: Option<Value>,
}

/// What `document` describes, if it has a secret in plain text or cannot be parsed.
fn with_plain_secret(document: &Document) -> Option<String> {
    if let Some(name) = document.key.strip_prefix(VIDEO_KEY_PREFIX) {
        let stream = serde_json::from_str::<VideoStream>(&document.value);
        let is_safe = stream.is_ok_and(|stream| stream.data_key.master_key_id.is_some());
        return if is_safe { None } else { Some(format!("video stream {name}")) };
    }

    let name = document.key.strip_prefix(FIREHOSE_KEY_PREFIX)?;
    let destination = serde_json::from_str::<DeliveryStream>(&document.value).map(|stream| stream.destination);
    let is_safe = destination.is_ok_and(|it| it.encrypted.is_some() || !has_secret_member(&it.members));
    if is_safe { None } else { Some(format!("delivery stream {name}")) }
}

/// The parser limits the depth.
fn has_secret_member(value: &Value) -> bool {
    match value {
        Value::String(text) => has_url_secret(text),
        Value::Array(items) => items.iter().any(has_secret_member),
        Value::Object(members) => members.iter().any(|(name, value)| {
            (SECRET_MEMBERS.contains(&name.as_str()) && !value.is_null()) || has_secret_member(value)
        }),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use millrace_metadata::named_config::{NewRevision, Revision, RevisionId};
    use millrace_metadata::record::{ConfigResource, ResourceKind};

    use super::*;

    fn setting(broker: &str, key: &str, value: &str) -> Record {
        Record::config(ConfigResource::new(ResourceKind::Broker, broker), key, Some(value.to_owned()))
    }

    fn document(key: &str, value: &str) -> Record {
        let document = Document { key: key.into(), version: 1, value: value.into(), topic: None, shards: Vec::new() };
        Record::Document(Box::new(document))
    }

    #[test]
    fn no_secret_remains_and_each_is_listed() {
        let properties = "otlp.endpoint=http://u:SECRET@host\nnum.partitions=KEPT-1\n".to_owned();
        let revision = Revision { created_ms: 0, description: String::new(), properties };
        let id = RevisionId { configuration: "c".to_owned(), number: 1 };

        let mut image = Image::default();
        for record in [
            Record::Revision(Box::new(NewRevision { id, revision })),
            setting("1", "listener.name.a.ssl.keystore.password", "SECRET"),
            setting("1", "listener.name.a.plain.sasl.jaas.config", "SECRET"),
            setting("", "otlp.endpoint", "http://host/?key=SECRET"),
            setting("", "log.retention.ms", "KEPT-2"),
            document("video/plain", r#"{"data_key":{"master_key_id":null,"bytes":"SECRET"}}"#),
            document("video/wrapped", r#"{"data_key":{"master_key_id":"a","bytes":"KEPT-3"}}"#),
            document(
                "firehose/http",
                r#"{"destination":{"members":{"EndpointConfiguration":{"AccessKey":"SECRET"}}}}"#,
            ),
            document("firehose/search", r#"{"destination":{"members":{"ClusterEndpoint":"http://u:SECRET@host"}}}"#),
            document("firehose/s3", r#"{"destination":{"members":{"Prefix":"KEPT-4"}}}"#),
            document("firehose/unknown", "SECRET"),
        ] {
            image.apply(&record);
        }

        let (metadata, omitted) = without_credentials(&mut image);
        let text = String::from_utf8_lossy(&metadata);
        assert_eq!((text.matches("SECRET").count(), text.matches("KEPT").count()), (0, 4));
        let expected = [
            "delivery stream http",
            "delivery stream search",
            "delivery stream unknown",
            "setting listener.name.a.plain.sasl.jaas.config of broker 1",
            "setting listener.name.a.ssl.keystore.password of broker 1",
            "setting otlp.endpoint of configuration c:1",
            "setting otlp.endpoint of the cluster",
            "video stream plain",
        ];
        assert_eq!(omitted, expected);
    }
}
