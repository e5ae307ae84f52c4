//! The configuration while the broker runs: the static settings under the dynamic ones of the cluster and of this
//! broker, which the image carries.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use millrace_metadata::config::{Dynamic, TopicConfig, revision};
use millrace_metadata::configuration::RevisionId;
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_security::tls::TlsContext;
use tokio::sync::watch;

use crate::broker_config::BrokerConfig;
use crate::build::build;
use crate::defaults::fallback;
use crate::error::ConfigError;
use crate::flush;
use crate::revision_overlay::{self, MIN_ISR};
use crate::settings::{Settings, definition};

type Values = Arc<BTreeMap<String, String>>;

/// Dynamic values: of this broker, and of all brokers.
#[derive(Debug, Clone, Default)]
struct Dynamics {
    broker: Values,
    cluster: Values,
    /// Those of all brokers as the image has them, and the revision that makes others of them for this one.
    agreed: Values,
    ahead: Option<Option<RevisionId>>,
}

/// Static and dynamic configuration, and who wants to know when it changes.
#[derive(Debug)]
pub struct LiveConfig {
    settings: Settings,
    node_id: i32,
    dynamics: ArcSwap<Dynamics>,
    current: ArcSwap<BrokerConfig>,
    changes: watch::Sender<Arc<BrokerConfig>>,
    /// Why the present dynamic values are not in effect.
    clash: ArcSwapOption<String>,
}

impl LiveConfig {
    /// Starts with the static settings alone.
    pub fn new(settings: Settings) -> Result<LiveConfig, ConfigError> {
        let config = Arc::new(build(&settings, &|_| None)?);
        Ok(LiveConfig {
            node_id: config.node_id,
            settings,
            dynamics: ArcSwap::default(),
            current: ArcSwap::new(config.clone()),
            changes: watch::Sender::new(config),
            clash: ArcSwapOption::empty(),
        })
    }

    /// The effective settings now.
    #[inline]
    pub fn current(&self) -> Arc<BrokerConfig> {
        self.current.load_full()
    }

    /// Told of every change from now on.
    pub fn subscribe(&self) -> watch::Receiver<Arc<BrokerConfig>> {
        self.changes.subscribe()
    }

    /// The settings that were given at start.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Takes the dynamic settings of an image over. Called for every image, from one task; cheap when nothing changed.
    /// Returns whether the effective settings changed.
    pub fn update(&self, image: &Image) -> bool {
        let old = self.dynamics.load_full();
        let same = |a: &Values, b: Option<&Values>| b.map_or(a.is_empty(), |b| Arc::ptr_eq(a, b));
        let (broker, cluster) = (image.broker_config(self.node_id), image.cluster_config());
        let ahead = revision_overlay::ahead(image, self.node_id);
        if same(&old.broker, broker) && same(&old.agreed, cluster) && old.ahead == ahead {
            return false;
        }
        if !old.cluster.contains_key(MIN_ISR)
            && let Some(why) = cluster.and_then(|values| overruled(&self.settings, values))
        {
            tracing::warn!("{why}");
        }
        let agreed = cluster.cloned().unwrap_or_default();
        let dynamics = Dynamics {
            broker: broker.cloned().unwrap_or_default(),
            cluster: ahead.as_ref().map_or_else(|| agreed.clone(), |id| revision_overlay::values(image, id.as_ref())),
            agreed,
            ahead,
        };
        let config = match build(&self.settings, &|key| dynamic_value(&dynamics, key)) {
            Ok(config) => Arc::new(config),
            Err(error) => {
                // Each value was checked when it was set; together with this broker's own file they may still clash.
                tracing::warn!(%error, "the dynamic configuration does not fit this broker's; the former one stays in effect");
                self.dynamics.store(Arc::new(dynamics));
                self.clash.store(Some(Arc::new(error.to_string())));
                return false;
            }
        };
        self.dynamics.store(Arc::new(dynamics));
        self.clash.store(None);
        let changed = *config != *self.current.load_full();
        self.current.store(config.clone());
        self.changes.send_replace(config);
        changed
    }

    /// Whether a change of dynamic settings would be accepted: `changed` holds all values that would be set then.
    pub fn try_change(&self, changed: &BTreeMap<String, String>, one_broker: bool) -> Result<(), ConfigError> {
        let mut dynamics = (*self.dynamics.load_full()).clone();
        if one_broker {
            dynamics.broker = Arc::new(changed.clone());
        } else {
            dynamics.cluster = Arc::new(changed.clone());
        }
        let config = build(&self.settings, &|key| dynamic_value(&dynamics, key))?;
        // Certificates are on this broker: it alone can say whether they can be used.
        let current = self.current.load();
        let changed = config.tls.iter().filter(|(name, tls)| current.tls.get(*name) != Some(tls));
        for (name, tls) in changed {
            let old = current.tls.get(name).and_then(|old| TlsContext::load(old).ok());
            let new = TlsContext::load(tls);
            let usable = new.and_then(|new| old.map_or(Ok(()), |old| new.may_replace(&old, tls)));
            usable.map_err(|why| ConfigError::Together(format!("listener {name}: {why}")))?;
        }
        Ok(())
    }

    /// Why the dynamic settings of the last image are not in effect, if they are not.
    pub fn clash(&self) -> Option<Arc<String>> {
        self.clash.load_full()
    }

    /// Whether this broker would start and run with the properties of a revision.
    pub fn try_revision(&self, properties: &str) -> Result<(), ConfigError> {
        let parts = revision::parts(properties);
        let settings = self.settings.clone().under("this one", parts.at_start)?;
        let dynamics = self.dynamics.load();
        let value = |key: &str| {
            let ahead = parts.live.get(key).filter(|_| !dynamics.broker.contains_key(key));
            ahead.cloned().or_else(|| dynamic_value(&dynamics, key))
        };
        match build(&settings, &value)?.unenforced.iter().find(|setting| setting.leaves_open()) {
            Some(setting) => Err(ConfigError::Together(format!("{}. {}", setting.what(), setting.remedy()))),
            None => Ok(()),
        }
    }

    /// Refuses a topic's setting that this broker would have to pass over; what the setting means by itself is checked
    /// by the controller.
    pub fn check_topic(&self, key: &str, value: &str) -> Result<(), ApiError> {
        flush::check(self.current.load().flush_policy, key, value)
            .map_err(|why| ApiError::new(ErrorCode::InvalidConfig, why))
    }

    /// Effective settings of one topic.
    pub fn topic_config(&self, image: &Image, topic: &str) -> TopicConfig {
        let defaults = &self.current.load().topic_defaults;
        match image.topic_config(topic) {
            Some(own) => TopicConfig::resolve(own.iter(), defaults),
            None => defaults.0.clone(),
        }
    }

    /// The value set dynamically for this very broker.
    pub fn of_broker(&self, key: &str) -> Option<String> {
        self.dynamics.load().broker.get(key).cloned()
    }

    /// The value set dynamically for all brokers.
    pub fn of_cluster(&self, key: &str) -> Option<String> {
        self.dynamics.load().cluster.get(key).cloned()
    }

    /// The effective value of a broker setting that is a number.
    pub fn broker_number(&self, key: &str) -> Option<i64> {
        let dynamics = self.dynamics.load();
        let own = |key: &str| self.settings.own(key).map(|set| set.value.clone());
        let set = |key: &str| dynamic_value(&dynamics, key).or_else(|| own(key));
        set(key).or_else(|| fallback(key, &set).value)?.trim().parse().ok()
    }

    /// All values set dynamically for all brokers.
    pub fn cluster_values(&self) -> BTreeMap<String, String> {
        (*self.dynamics.load().cluster).clone()
    }

    /// All values set dynamically for this broker.
    pub fn broker_values(&self) -> BTreeMap<String, String> {
        (*self.dynamics.load().broker).clone()
    }
}

/// Whoever set another number for this node than the cluster has should know that it does not count.
pub(super) fn overruled(settings: &Settings, cluster: &BTreeMap<String, String>) -> Option<String> {
    let (own, agreed) = (settings.own(MIN_ISR)?, cluster.get(MIN_ISR)?);
    let (value, source) = (own.value.trim(), &own.source);
    (value != agreed.trim()).then(|| {
        format!(
            "{MIN_ISR}={value} ({source}) has no effect, the cluster's is {agreed}; change that one: kafka-configs.sh --alter --entity-type brokers --entity-default --add-config {MIN_ISR}={value}"
        )
    })
}

/// A value that was stored for a setting that cannot change at run time (by another version) is not used.
fn dynamic_value(dynamics: &Dynamics, key: &str) -> Option<String> {
    let def = definition(key)?;
    if def.dynamic == Dynamic::ReadOnly {
        return None;
    }
    dynamics.broker.get(key).or_else(|| dynamics.cluster.get(key)).cloned()
}
