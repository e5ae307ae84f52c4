//! Millrace's extension APIs: keys, messages and encoding. They use Kafka's flexible encoding, and the same header
//! parsing, validation and dispatch as Kafka's APIs.
//!
//! Clients ignore unknown keys in ApiVersions. These keys are far from Kafka's, which end below 100, and from Confluent
//! Server's, which start at 10000 and which its tools recognize.

mod links;
mod marker_attempt;
mod message;
mod tiering;

pub use links::*;
pub use marker_attempt::{MarkerAttempt, MarkerLeadership};
pub use message::*;
pub use tiering::*;

/// The tagged field of a topic in a broker's AddPartitionsToTxn request that holds the sender's 16-byte id of the topic.
pub const TXN_TOPIC_ID_TAG: i32 = 20_000;

/// Kafka's API keys, with headroom for future ones.
const KAFKA_KEYS: usize = 128;
/// Size of a table indexed by [`slot`].
pub const SLOTS: usize = KAFKA_KEYS + 17;

/// Maps an API key to a dense table index. `None` if the key is in neither range.
pub const fn slot(api_key: i16) -> Option<usize> {
    let slot = if api_key >= FIRST_KEY { api_key as usize - FIRST_KEY as usize + KAFKA_KEYS } else { api_key as usize };
    let possible = api_key >= 0 && slot < SLOTS && (api_key >= FIRST_KEY || slot < KAFKA_KEYS);
    if possible { Some(slot) } else { None }
}

/// The name of an extension API.
pub fn name(api_key: i16) -> Option<&'static str> {
    APIS.iter().find(|api| api.schema.api_key == api_key).map(|api| api.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kp::protocol::{Decodable, Encodable, Request};
    use bytes::BytesMut;
    use std::collections::BTreeMap;

    #[test]
    fn every_api_has_a_unique_slot() {
        let keys = (0..KAFKA_KEYS as i16).chain(FIRST_KEY..FIRST_KEY + 17);
        assert!(keys.enumerate().all(|(index, key)| slot(key) == Some(index)));
        assert_eq!([-1, 128, 10_000, FIRST_KEY - 1, FIRST_KEY + 17, i16::MAX].map(slot), [None; 6]);
        let keys = [
            DescribeConfigurationsRequest::KEY,
            AlterConfigurationsRequest::KEY,
            DescribeOperationsRequest::KEY,
            AlterOperationsRequest::KEY,
            BackupRequest::KEY,
            LeaseTablesRequest::KEY,
            DescribeAwsConsumersRequest::KEY,
            DescribeLagRequest::KEY,
            DescribeTieringRequest::KEY,
            TieringCutRequest::KEY,
            DescribeLinksRequest::KEY,
            AlterLinksRequest::KEY,
            CheckLinkRequest::KEY,
            ReadLinkRequest::KEY,
            TakeOverBucketRequest::KEY,
            DescribeRestoreRequest::KEY,
            CompareLinkRequest::KEY,
        ];
        assert!(APIS.iter().map(|api| api.schema.api_key).eq(keys));
    }

    #[test]
    fn a_rebalance_is_found_among_tagged_fields() {
        let rebalance = GroupRebalance { at_ms: 7, reason: "why".into() };
        let mut tagged = rebalance.tagged();
        assert_eq!(GroupRebalance::among(&tagged), Some(rebalance));
        for bytes in tagged.values_mut() {
            bytes.truncate(9);
        }
        assert_eq!((GroupRebalance::among(&tagged), GroupRebalance::among(&BTreeMap::new())), (None, None));
    }

    #[test]
    fn messages_round_trip() {
        let revision = ConfigurationRevision { number: 2, properties: Some("a=b".into()), ..Default::default() };
        let response = DescribeConfigurationsResponse {
            error_code: -1,
            error_message: Some("why".into()),
            in_force: None,
            configurations: vec![Configuration { name: "c".into(), revisions: vec![revision; 200] }],
            brokers: vec![BrokerRevision { broker: 3, refused: Some(String::new()), ..Default::default() }],
            ..Default::default()
        };
        let mut bytes = BytesMut::new();
        response.encode(&mut bytes, 0).unwrap();
        assert_eq!(bytes.len(), response.compute_size(0).unwrap());
        let mut all = bytes.clone().freeze();
        assert_eq!(DescribeConfigurationsResponse::decode(&mut all, 0).unwrap(), response);
        assert!(all.is_empty() && response.encode(&mut bytes, 1).is_err());
        for truncated_len in 0..bytes.len() {
            assert!(
                DescribeConfigurationsResponse::decode(&mut bytes.clone().freeze().slice(..truncated_len), 0).is_err()
            );
        }
    }
}
