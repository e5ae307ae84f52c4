//! Checks the schema ids of a produced batch, for topics with `confluent.key.schema.validation` or
//! `confluent.value.schema.validation`.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::BytesMut;
use millrace_core::Broker;
use millrace_core::service_hooks::schema_ids::SchemaIds;
use millrace_log::validate::MAX_RECORD_ERRORS;
use millrace_metadata::ErrorCode;
use millrace_metadata::config::{SchemaRule, SchemaValidation, TopicConfig};
use millrace_records::compression::StreamSource;
use millrace_records::record::{SliceSource, Source, read_varint, read_varlong};
use millrace_records::schema_id::{Claim, Claims, Part, SchemaId, read_claims};
use millrace_records::{BatchView, DecodeError, LOG_OVERHEAD, decompression_limit};

use crate::error_codes::ProduceError;

/// A batch with more distinct ids in its keys and values is rejected as too large, so that its client splits it.
const MAX_DISTINCT_IDS: usize = 1000;

/// The first records with each claim, by their index in the batch.
type Found = BTreeMap<(Part, Claim), Vec<i32>>;

/// The registry, and the rules of one topic.
struct Validator<'a> {
    registry: Arc<dyn SchemaIds>,
    topic: &'a str,
    validation: SchemaValidation,
}

impl<'a> Validator<'a> {
    fn new(broker: &Broker, topic: &'a str, validation: SchemaValidation) -> Option<Validator<'a>> {
        Some(Validator { registry: broker.hooks.schema_ids.get().and_then(Weak::upgrade)?, topic, validation })
    }

    fn allows(&self, part: Part, claim: Claim) -> bool {
        let SchemaRule { is_enabled, strategy } = rule(self.validation, part);
        match claim {
            Claim::Id(id) if is_enabled => self.registry.is_registered(self.topic, part, strategy, id),
            Claim::Missing => !is_enabled,
            Claim::Id(_) | Claim::Null => true,
        }
    }
}

fn rule(validation: SchemaValidation, part: Part) -> SchemaRule {
    match part {
        Part::Key => validation.key,
        Part::Value => validation.value,
    }
}

/// The batch, without the partial one that may follow it.
fn first_batch(records: &[u8]) -> Option<BatchView<'_>> {
    let length = u32::from_be_bytes(*records.get(LOG_OVERHEAD - 4..)?.first_chunk()?);
    BatchView::new(records.get(..LOG_OVERHEAD + length as usize)?)
}

/// Whether the batch is uncompressed, and this broker knows all its ids to be valid. Otherwise [`check`] decides.
pub(crate) fn is_known_valid(broker: &Broker, topic: &str, validation: SchemaValidation, records: &[u8]) -> bool {
    let Some(batch) = first_batch(records).filter(|batch| batch.codec() == 0) else { return false };
    let Some(validator) = Validator::new(broker, topic, validation) else { return false };

    let mut rest = batch.payload();
    let mut valid = Claims { key: Claim::Null, value: Claim::Null };
    let mut expected = expected_fields(validation, valid);

    for _ in 0..batch.count() {
        if let Some(next) = skip_expected(rest, expected) {
            rest = next;
            continue;
        }

        let mut source = SliceSource::new(rest);
        let Ok(Claims { key, value }) = read_claims(&mut source) else { return false };
        let is_valid = (key == valid.key || validator.allows(Part::Key, key))
            && (value == valid.value || validator.allows(Part::Value, value));
        if !is_valid {
            return false;
        }

        rest = &rest[source.position() as usize..];
        valid = Claims { key, value };
        expected = expected_fields(validation, valid);
    }
    true
}

fn expected_fields(validation: SchemaValidation, valid: Claims) -> [Expected; 2] {
    [Expected::of(validation.key, valid.key), Expected::of(validation.value, valid.value)]
}

/// What makes a key or value valid without another lookup, besides null.
#[derive(Clone, Copy)]
enum Expected {
    Anything,
    Prefix([u8; 5]),
    Nothing,
}

impl Expected {
    fn of(rule: SchemaRule, valid: Claim) -> Expected {
        if !rule.is_enabled {
            return Expected::Anything;
        }

        match valid {
            Claim::Id(SchemaId::Number(id)) => {
                let [a, b, c, d] = id.to_be_bytes();
                Expected::Prefix([0, a, b, c, d])
            }
            Claim::Id(SchemaId::Guid(_)) | Claim::Missing | Claim::Null => Expected::Nothing,
        }
    }
}

/// What follows the first record, if that has no headers and the expected key and value. Most records repeat the id of
/// the one before, and this is several times faster than reading their claims.
fn skip_expected(records: &[u8], expected: [Expected; 2]) -> Option<&[u8]> {
    let mut source = SliceSource::new(records);
    read_varint(&mut source).ok()?;
    source.skip(1).ok()?;
    read_varlong(&mut source).ok()?;
    read_varint(&mut source).ok()?;

    for expected in expected {
        let length = read_varint(&mut source).ok()?;
        if length == -1 {
            continue;
        }

        let start = source.position() as usize;
        source.skip(usize::try_from(length).ok()?).ok()?;
        match expected {
            Expected::Anything => {}
            Expected::Prefix(id) if records[start..source.position() as usize].first_chunk() == Some(&id) => {}
            Expected::Prefix(_) | Expected::Nothing => return None,
        }
    }

    let has_headers = source.byte().ok()? != 0;
    if has_headers { None } else { Some(&records[source.position() as usize..]) }
}

/// Returns the batch if all its ids are valid. Asks the registry before it rejects one.
pub(crate) async fn check(
    broker: &Broker,
    topic: &str,
    config: Arc<TopicConfig>,
    records: BytesMut,
) -> Result<BytesMut, ProduceError> {
    let validator = Validator::new(broker, topic, config.schemas).ok_or_else(unavailable)?;
    let permit = broker.validation_permit().await;
    let scan = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        find_claims(&records, &config).map(|found| (found, records))
    });
    let (mut found, records) = scan.await.map_err(|_| unavailable())??;

    found.retain(|(part, claim), _| !validator.allows(*part, *claim));
    let unknown: Vec<_> =
        found.keys().filter_map(|(_, claim)| if let Claim::Id(id) = claim { Some(*id) } else { None }).collect();
    if !unknown.is_empty() && !validator.registry.load(unknown).await {
        return Err(unavailable());
    }

    found.retain(|(part, claim), _| !validator.allows(*part, *claim));
    if found.is_empty() { Ok(records) } else { Err(rejection(topic, &found)) }
}

fn find_claims(records: &[u8], config: &TopicConfig) -> Result<Found, ProduceError> {
    let batch = first_batch(records).filter(BatchView::crc_matches);
    let batch = batch.ok_or_else(|| ProduceError::new(ErrorCode::CorruptMessage))?;

    let limit = decompression_limit(records.len(), usize::try_from(config.max_message_bytes).unwrap_or(0));
    let found = match batch.codec() {
        0 => collect(SliceSource::new(batch.payload()), batch.count(), config.schemas),
        codec => StreamSource::new(codec, batch.payload(), limit)
            .and_then(|source| collect(source, batch.count(), config.schemas)),
    };

    found.map_err(|error| match error {
        DecodeError::LimitExceeded => ProduceError::new(ErrorCode::MessageTooLarge),
        _ => ProduceError::new(ErrorCode::InvalidRecord),
    })
}

fn collect(mut source: impl Source, count: i32, validation: SchemaValidation) -> Result<Found, DecodeError> {
    let mut found = Found::new();
    for index in 0..count {
        let Claims { key, value } = read_claims(&mut source)?;
        for (part, claim) in [(Part::Key, key), (Part::Value, value)] {
            if rule(validation, part).is_enabled {
                let indexes = found.entry((part, claim)).or_default();
                if indexes.len() < MAX_RECORD_ERRORS {
                    indexes.push(index);
                }
            }
        }

        if found.len() > MAX_DISTINCT_IDS {
            return Err(DecodeError::LimitExceeded);
        }
    }
    Ok(found)
}

/// Clients retry this code, and know that nothing was appended.
fn unavailable() -> ProduceError {
    let message = "The schema ids cannot be validated, because the topic _schemas is unavailable.".to_owned();
    ProduceError { message: Some(message), ..ProduceError::new(ErrorCode::NotEnoughReplicas) }
}

fn rejection(topic: &str, invalid: &Found) -> ProduceError {
    let mut reasons = BTreeMap::new();
    for ((part, claim), indexes) in invalid {
        let reason = match (part, claim) {
            (Part::Key, Claim::Missing) => "the key has no schema id",
            (Part::Value, Claim::Missing) => "the value has no schema id",
            (Part::Key, _) => "the key's schema id is not registered under the topic's subject",
            (Part::Value, _) => "the value's schema id is not registered under the topic's subject",
        };
        reasons.extend(indexes.iter().map(|index| (*index, reason)));
    }

    let first = reasons.values().next().copied().unwrap_or_default();
    let message = format!("Topic {topic} validates schema ids, and {first}; produce with a registry's serializer.");
    ProduceError {
        message: Some(message),
        records: reasons.into_iter().take(MAX_RECORD_ERRORS).collect(),
        ..ProduceError::new(ErrorCode::InvalidRecord)
    }
}
