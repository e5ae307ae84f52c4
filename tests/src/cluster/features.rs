//! Reads and updates feature levels.

use std::collections::BTreeMap;

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsRequest, UpdateFeaturesRequest};
use kafka_protocol::protocol::StrBytes;

use crate::raw::Conn;

/// This version also lists features whose minimum level is 0.
const API_VERSIONS: i16 = 4;
const UPDATE_VERSION: i16 = 1;
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const TIMEOUT_MS: i32 = 30_000;

/// Feature levels as reported by one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// The lowest and highest supported level.
    pub supported: BTreeMap<String, (i16, i16)>,
    pub finalized: BTreeMap<String, i16>,
}

impl Levels {
    /// The highest level that the software supports; 0 if it does not know the feature.
    pub fn highest(&self, feature: &str) -> i16 {
        self.supported.get(feature).map_or(0, |(_, max)| *max)
    }

    /// The finalized level, or 0 if the feature is disabled.
    pub fn now(&self, feature: &str) -> i16 {
        self.finalized.get(feature).copied().unwrap_or(0)
    }
}

impl Conn {
    pub fn levels(&mut self) -> anyhow::Result<Levels> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("millrace-tests"))
            .with_client_software_version(StrBytes::from_static_str("1"));
        let response = self.request(API_VERSIONS, &request)?;
        anyhow::ensure!(response.error_code == 0, "ApiVersions: error {}", response.error_code);
        let supported = response.supported_features.iter();
        let finalized = response.finalized_features.iter();
        Ok(Levels {
            supported: supported.map(|f| (f.name.to_string(), (f.min_version, f.max_version))).collect(),
            finalized: finalized.map(|f| (f.name.to_string(), f.max_version_level)).collect(),
        })
    }

    /// Upgrades or downgrades a feature. Returns the error code and message.
    pub fn update_feature(&mut self, feature: &str, level: i16) -> anyhow::Result<(i16, String)> {
        let kind = if level >= self.levels()?.now(feature) { UPGRADE } else { SAFE_DOWNGRADE };
        let update = FeatureUpdateKey::default()
            .with_feature(StrBytes::from_string(feature.to_owned()))
            .with_max_version_level(level)
            .with_upgrade_type(kind);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]).with_timeout_ms(TIMEOUT_MS);
        let response = self.request(UPDATE_VERSION, &request)?;
        Ok((response.error_code, response.error_message.map(|m| m.to_string()).unwrap_or_default()))
    }
}
