//! The file of `--kubernetes`, which the manager's Helm chart writes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use k8s_openapi::api::core::v1::{LocalObjectReference, Toleration};
use millrace_http_client::s3_url::S3Url;
use millrace_metadata::text::decode;
use serde::Deserialize;

use crate::error::{Context, Error, Result, ensure};

/// `values.yaml` of the chart describes the fields.
#[derive(Debug, Clone, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Config {
    pub broker_image: String,
    /// Workers and Flink use the paths of the manager's own Java and jars, so the manager runs from this image too.
    pub manager_image: String,
    pub image_pull_policy: Option<String>,
    pub image_pull_secrets: Vec<LocalObjectReference>,
    pub cluster_domain: String,
    pub zones: Vec<String>,
    /// The zone of each subnet.
    pub subnets: BTreeMap<String, String>,
    pub require_spreading: bool,
    pub storage_class: Option<String>,
    pub node_selector: BTreeMap<String, String>,
    pub tolerations: Vec<Toleration>,
    pub load_balancer: LoadBalancer,
    pub files_secret: Option<String>,
    pub broker_service_account: Option<String>,
    pub state_url: Option<String>,
    pub start_timeout_seconds: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct LoadBalancer {
    pub annotations: BTreeMap<String, String>,
    pub source_ranges: Vec<String>,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            broker_image: String::new(),
            manager_image: String::new(),
            image_pull_policy: None,
            image_pull_secrets: Vec::new(),
            cluster_domain: "cluster.local".into(),
            zones: Vec::new(),
            subnets: BTreeMap::new(),
            require_spreading: true,
            storage_class: None,
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            load_balancer: LoadBalancer::default(),
            files_secret: None,
            broker_service_account: None,
            state_url: None,
            start_timeout_seconds: 900,
        }
    }
}

impl Config {
    pub fn read(path: &Path) -> Result<Config> {
        let config: Config = serde_json::from_str(&decode(&std::fs::read(path).at(path)?)).at(path)?;
        config.check().at(path)?;
        Ok(config)
    }

    fn check(&self) -> Result<()> {
        ensure!(!self.broker_image.is_empty() && !self.manager_image.is_empty(), "set brokerImage and managerImage");
        ensure!(BTreeSet::from_iter(&self.zones).len() == self.zones.len(), "zones lists a zone twice");

        for (subnet, zone) in &self.subnets {
            ensure!(self.zones.contains(zone), "subnets puts {subnet} into {zone}; add that to zones");
        }
        if let Some(url) = &self.state_url {
            S3Url::parse(url).map_err(|error| Error::Invalid(format!("stateUrl {error}")))?;
        }
        Ok(())
    }

    pub(crate) fn start_timeout_ms(&self) -> u64 {
        self.start_timeout_seconds.saturating_mul(1000)
    }

    /// Gives each subnet a zone: the one that `subnets` names, the one of its own name, or else the first unused one.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the subnets cannot have a zone each, and spreading is required.
    pub(crate) fn zones_of(&self, subnets: &[String]) -> Result<BTreeMap<String, String>> {
        let named = |subnet: &String| self.subnets.get(subnet).or(self.zones.iter().find(|zone| *zone == subnet));
        let mut zones: BTreeMap<String, String> =
            subnets.iter().filter_map(|subnet| Some((subnet.clone(), named(subnet)?.clone()))).collect();

        for subnet in subnets.iter().filter(|subnet| named(subnet).is_none()) {
            if let Some(zone) = self.unused_zone(&zones) {
                zones.insert(subnet.clone(), zone);
            }
        }

        let distinct = BTreeSet::from_iter(zones.values()).len();
        ensure!(
            !self.require_spreading || subnets.len() == 1 || distinct == subnets.len(),
            "each of the {} subnets needs a zone of its own, and they have {distinct}; use other subnets, or change the \
             manager's values zones and subnets",
            subnets.len()
        );
        Ok(zones)
    }

    pub(crate) fn unused_zone(&self, used: &BTreeMap<String, String>) -> Option<String> {
        self.zones.iter().find(|zone| !used.values().any(|it| it == *zone)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zones_of(config: &Config, subnets: &[&str]) -> Result<Vec<String>> {
        let subnets: Vec<String> = subnets.iter().map(|subnet| (*subnet).to_owned()).collect();
        let zones = config.zones_of(&subnets)?;
        Ok(subnets.iter().filter_map(|subnet| zones.get(subnet).cloned()).collect())
    }

    #[test]
    fn each_subnet_gets_its_own_zone() {
        let config: Config =
            serde_json::from_str(r#"{"zones": ["a", "b", "c"], "subnets": {"subnet-1": "a"}}"#).unwrap();

        assert_eq!(zones_of(&config, &["other", "subnet-1", "b"]).unwrap(), ["c", "a", "b"]);
        assert!(zones_of(&config, &["subnet-1", "a"]).is_err());
        assert!(zones_of(&config, &["1", "2", "3", "4"]).is_err());
    }

    #[test]
    fn several_subnets_without_zones_need_the_operators_consent() {
        assert!(zones_of(&Config::default(), &["local"]).unwrap().is_empty());
        assert!(zones_of(&Config::default(), &["a", "b"]).is_err());
        assert!(zones_of(&Config { require_spreading: false, ..Config::default() }, &["a", "b"]).unwrap().is_empty());
    }
}
