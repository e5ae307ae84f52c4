//! Feature levels (KIP-584), and the release that each broker runs.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures::future::join_all;
use millrace_client::{Broker, Client, Connection, SERVER_TIMEOUT_MS, str_bytes};
use millrace_metadata::features::{CONFIGURATIONS, MILLRACE_VERSION, WRITE_ONCE};
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_wire::messages::UpdateFeaturesRequest;
use millrace_wire::messages::older::ApiVersionsRequest;
use millrace_wire::messages::update_features_request::FeatureUpdateKey;

use crate::config_sources::settings;
use crate::error::{Error, check};

/// The read-only setting in which a broker reports its release.
const SOFTWARE_VERSION: &str = "software.version";
/// The releases without [`SOFTWARE_VERSION`], by their highest `millrace.version`.
const EARLIER_RELEASES: [(i16, &str); 2] = [(CONFIGURATIONS, "0.1.0"), (WRITE_ONCE, "0.2.0")];
/// A hung broker delays a listing by at most this.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The features as one broker reports them.
#[derive(Debug, Clone)]
pub struct Levels {
    pub supported: BTreeMap<String, RangeInclusive<i16>>,
    /// Kafka omits a level of 0.
    finalized: BTreeMap<String, i16>,
    /// Higher if `finalized` is more recent.
    pub epoch: i64,
}

impl Levels {
    pub async fn fetch(broker: &Connection) -> Result<Levels, Error> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(str_bytes("millrace"))
            .with_client_software_version(str_bytes(env!("CARGO_PKG_VERSION")));
        // Version 3 omits features whose minimum level is 0 (KIP-1022).
        let response = broker.send(&request).await?;
        check("features", response.error_code, None)?;

        let supported = response.supported_features.iter().map(|f| (f.name.to_string(), f.min_version..=f.max_version));
        let finalized = response.finalized_features.iter().map(|f| (f.name.to_string(), f.max_version_level));
        Ok(Levels {
            supported: supported.collect(),
            finalized: finalized.collect(),
            epoch: response.finalized_features_epoch,
        })
    }

    async fn of_broker(client: &Client, broker: &Broker) -> Result<Levels, Error> {
        Levels::fetch(&*client.broker(broker).connection().await?).await
    }

    /// The levels of each running broker that responds.
    pub async fn of_brokers(client: &Client) -> Result<BTreeMap<i32, Levels>, Error> {
        let brokers = client.brokers().await?;
        let responses = join_all(brokers.iter().map(|broker| Levels::of_broker(client, broker))).await;
        Ok(brokers.iter().zip(responses).filter_map(|(broker, levels)| Some((broker.id, levels.ok()?))).collect())
    }

    /// 0 if the feature is disabled.
    pub fn finalized(&self, feature: &str) -> i16 {
        self.finalized.get(feature).copied().unwrap_or(0)
    }

    /// 0 if the broker does not know the feature.
    pub fn highest(&self, feature: &str) -> i16 {
        self.supported.get(feature).map_or(0, |range| *range.end())
    }
}

/// The release of Millrace that the broker runs. `None` for Apache Kafka, if the broker does not respond, or if the user
/// lacks DescribeConfigs on the cluster.
pub async fn software_version(client: &Client, broker: &Broker) -> Option<String> {
    let fetch = async {
        let level = Levels::of_broker(client, broker).await.ok()?.highest(MILLRACE_VERSION);
        if let Some((_, release)) = EARLIER_RELEASES.iter().find(|(highest, _)| *highest == level) {
            return Some((*release).to_owned());
        }

        let resource = ConfigResource::new(ResourceKind::Broker, broker.id.to_string());
        settings(client, &resource, &[SOFTWARE_VERSION.to_owned()]).await.ok()?.pop()?.value
    };
    tokio::time::timeout(VERSION_TIMEOUT, fetch).await.ok().flatten()
}

/// The values are Kafka's (`FeatureUpdate.UpgradeType`). A downgrade is a safe one, which loses no metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Upgrade = 1,
    Downgrade = 2,
}

/// Finalizes the levels atomically. `dry_run` only validates them.
pub async fn update(
    client: &Client,
    levels: &BTreeMap<String, i16>,
    direction: Direction,
    dry_run: bool,
) -> Result<(), Error> {
    let updates = levels.iter().map(|(feature, level)| {
        FeatureUpdateKey::default()
            .with_feature(str_bytes(feature))
            .with_max_version_level(*level)
            .with_upgrade_type(direction as i8)
    });
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(updates.collect())
        .with_validate_only(dry_run)
        .with_timeout_ms(SERVER_TIMEOUT_MS);

    let response = if dry_run { client.send(&request).await? } else { client.mutate(&request).await? };
    check("features", response.error_code, response.error_message.as_deref())?;
    for result in &response.results {
        check(&result.feature, result.error_code, result.error_message.as_deref())?;
    }
    Ok(())
}
