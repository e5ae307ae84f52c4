//! The run-time configuration: static settings, overridden by the cluster-wide and per-broker dynamic settings from the
//! metadata image.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use millrace_metadata::config::{Dynamic, TopicConfig, revision};
use millrace_metadata::named_config::RevisionId;
use millrace_metadata::names::escape_controls;
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_security::tls::{TlsContext, TlsError, TlsSettings};
use tokio::sync::watch;

use crate::broker_config::BrokerConfig;
use crate::build::build;
use crate::defaults::fallback;
use crate::error::ConfigError;
use crate::flush;
use crate::listener_changes::Outcome;
use crate::reader::Reader;
use crate::revision_overlay::{self, MIN_ISR};
use crate::settings::{Settings, definition};
use crate::tiering::{S3Options, s3_options};

type Values = Arc<BTreeMap<String, String>>;
/// By listener: the settings that it has last tried to apply, and its context.
type TlsInUse = BTreeMap<String, (TlsSettings, Arc<TlsContext>)>;

#[derive(Debug, Clone, Default)]
struct DynamicValues {
    broker: Values,
    cluster: Values,
    /// The cluster-wide values in the image. `cluster` differs from them while this broker has a pending revision.
    committed: Values,
    pending_revision: Option<Option<RevisionId>>,
}

impl DynamicValues {
    /// The values that `old` lacks.
    fn added_since<'a>(&'a self, old: &'a DynamicValues) -> impl Iterator<Item = (&'a String, &'a String)> {
        let broker = self.broker.iter().filter(|(key, value)| old.broker.get(*key) != Some(value));
        let cluster = self.cluster.iter().filter(|(key, value)| old.cluster.get(*key) != Some(value));
        broker.chain(cluster)
    }

    /// These values, with the change from `old` to `new`.
    fn changed_like(&self, old: &DynamicValues, new: &DynamicValues) -> DynamicValues {
        let change = |own: &Values, old: &Values, new: &Values| {
            let kept = own.iter().filter(|(key, _)| old.get(*key) == new.get(*key));
            let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
            Arc::new(kept.chain(changed).map(|(key, value)| (key.clone(), value.clone())).collect())
        };

        DynamicValues {
            broker: change(&self.broker, &old.broker, &new.broker),
            cluster: change(&self.cluster, &old.cluster, &new.cluster),
            ..new.clone()
        }
    }

    fn without_pending_revision(&self) -> DynamicValues {
        DynamicValues { cluster: self.committed.clone(), pending_revision: None, ..self.clone() }
    }
}

/// The effective configuration, with change notifications.
#[derive(Debug)]
pub struct LiveConfig {
    settings: Settings,
    node_id: i32,
    dynamic: ArcSwap<DynamicValues>,
    /// The values behind `current`: `dynamic`, less the changes that conflicted.
    applied: ArcSwap<DynamicValues>,
    current: ArcSwap<BrokerConfig>,
    changes: watch::Sender<Arc<BrokerConfig>>,
    /// The conflict that keeps the current dynamic values from taking effect.
    clash: ArcSwapOption<String>,
    /// Only whole values are stored. The wrapper keeps this public type unwind safe.
    tls_in_use: AssertUnwindSafe<ArcSwap<TlsInUse>>,
}

impl LiveConfig {
    /// Starts with the static settings alone.
    pub fn new(settings: Settings) -> Result<LiveConfig, ConfigError> {
        let config = Arc::new(build(&settings, &|_| None)?);
        Ok(LiveConfig {
            node_id: config.node_id,
            settings,
            dynamic: ArcSwap::default(),
            applied: ArcSwap::default(),
            current: ArcSwap::new(config.clone()),
            changes: watch::Sender::new(config),
            clash: ArcSwapOption::empty(),
            tls_in_use: AssertUnwindSafe::default(),
        })
    }

    /// A copy that images update independently. It has no subscribers.
    #[must_use]
    pub fn fork(&self) -> LiveConfig {
        LiveConfig {
            settings: self.settings.clone(),
            node_id: self.node_id,
            dynamic: ArcSwap::new(self.dynamic.load_full()),
            applied: ArcSwap::new(self.applied.load_full()),
            current: ArcSwap::new(self.current()),
            changes: watch::Sender::new(self.current()),
            clash: ArcSwapOption::new(self.conflict()),
            tls_in_use: AssertUnwindSafe(ArcSwap::new(self.tls_in_use.load_full())),
        }
    }

    #[inline]
    pub fn current(&self) -> Arc<BrokerConfig> {
        self.current.load_full()
    }

    /// Subscribes to future changes.
    pub fn subscribe(&self) -> watch::Receiver<Arc<BrokerConfig>> {
        self.changes.subscribe()
    }

    /// The static settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// For the bucket of tiered storage. These settings are static.
    pub fn s3_options(&self) -> S3Options {
        s3_options(&Reader { value: &|key| Some(self.settings.value(key).to_owned()), jaas: None })
    }

    /// Applies the dynamic settings of an image and returns whether the effective configuration changed. One task calls
    /// this for every image; it is cheap if nothing changed.
    pub fn update(&self, image: &Image) -> bool {
        let old = self.dynamic.load_full();
        let same = |a: &Values, b: Option<&Values>| b.map_or(a.is_empty(), |b| Arc::ptr_eq(a, b));
        let broker = image.broker_config(self.node_id);
        let cluster = image.cluster_config();
        let pending_revision = revision_overlay::pending_revision(image, self.node_id);
        if same(&old.broker, broker) && same(&old.committed, cluster) && old.pending_revision == pending_revision {
            return false;
        }

        if !old.cluster.contains_key(MIN_ISR)
            && let Some(reason) = cluster.and_then(|values| min_isr_warning(&self.settings, values))
        {
            tracing::warn!("{reason}");
        }

        let committed = cluster.cloned().unwrap_or_default();
        let dynamic = DynamicValues {
            broker: broker.cloned().unwrap_or_default(),
            cluster: pending_revision
                .as_ref()
                .map_or_else(|| committed.clone(), |id| revision_overlay::values(image, id.as_ref())),
            committed,
            pending_revision,
        };

        let result = self.apply(&dynamic, &old);
        self.clash.store(result.as_ref().err().map(|error| Arc::new(error.to_string())));
        let changed = result.or_else(|error| {
            // Each value was validated when it was set, but may conflict with this broker's static settings. That must
            // not hold back later changes, such as a longer retention.
            tracing::warn!(%error, "dynamic configuration conflicts with this broker's settings; ignoring that change");
            self.apply(&dynamic.without_pending_revision(), &old)
                .or_else(|_| self.apply(&self.applied.load().changed_like(&old, &dynamic), &old))
        });

        self.dynamic.store(Arc::new(dynamic));
        // Last, because subscribers also read the dynamic values, and would otherwise miss this change.
        self.changes.send_replace(self.current.load_full());
        changed.unwrap_or(false)
    }

    /// Returns whether the effective configuration changed.
    fn apply(&self, values: &DynamicValues, old: &DynamicValues) -> Result<bool, ConfigError> {
        let value = |key: &str| dynamic_value(values, key);
        let outcome = Outcome::of(&self.settings, &value)?;
        self.warn_about_ignored(&outcome, values.added_since(old));

        let config = Arc::new(outcome.config);
        self.applied.store(Arc::new(values.clone()));
        let changed = *config != *self.current.load_full();
        self.current.store(config);
        Ok(changed)
    }

    fn warn_about_ignored<'a>(&self, outcome: &Outcome<'_>, added: impl Iterator<Item = (&'a String, &'a String)>) {
        let ignored = added.filter(|(key, value)| outcome.is_ignored(key, value));
        let keys: Vec<&str> = ignored.map(|(key, _)| key.as_str()).collect();
        if !keys.is_empty() {
            tracing::warn!("these settings are recognized but have no effect: {}", escape_controls(&keys.join(", ")));
        }

        // The static settings may have changed since the values were validated.
        if let Err(reason) = self.check_sasl_change(outcome) {
            tracing::warn!("a dynamic setting has no effect: {reason}");
        }
    }

    fn check_sasl_change(&self, outcome: &Outcome<'_>) -> Result<(), String> {
        if outcome.config.sasl == self.current.load().sasl { Ok(()) } else { outcome.check_sasl() }
    }

    /// Validates a change without applying it. `changed` holds all dynamic values after the change.
    pub fn try_change(&self, changed: &BTreeMap<String, String>, per_broker: bool) -> Result<(), ConfigError> {
        let old = self.dynamic.load_full();
        let mut dynamic = (*old).clone();
        if per_broker {
            dynamic.broker = Arc::new(changed.clone());
        } else {
            dynamic.cluster = Arc::new(changed.clone());
        }

        let outcome = Outcome::of(&self.settings, &|key| dynamic_value(&dynamic, key))?;
        self.check_sasl_change(&outcome).map_err(ConfigError::Invalid)?;
        for (key, value) in dynamic.added_since(&old) {
            outcome.check_restriction(key, value).map_err(ConfigError::Invalid)?;
        }

        // Only this broker has the certificate files, so only it can validate them.
        let current = self.current.load();
        let changed = outcome.config.tls.iter().filter(|(name, tls)| current.tls.get(*name) != Some(tls));
        for (name, tls) in changed {
            let usable = self.check_tls_change(name, current.tls.get(name), tls);
            usable.map_err(|reason| ConfigError::Invalid(format!("listener {name}: {reason}")))?;
        }
        Ok(())
    }

    fn check_tls_change(&self, listener: &str, old: Option<&TlsSettings>, new: &TlsSettings) -> Result<(), TlsError> {
        // Until the listener has applied the previous change, its files say what it is about to serve.
        let applied = self.tls_in_use.load().get(listener).cloned().filter(|(settings, _)| Some(settings) == old);
        let in_use = applied.map(|(_, context)| context).or_else(|| TlsContext::load(old?).ok().map(Arc::new));
        let Some(in_use) = in_use else { return TlsContext::load(new).map(drop) };

        let keeps_keystore = old.is_some_and(|old| old.has_keystore_of(new));
        let next = if keeps_keystore { in_use.with_settings(new)? } else { TlsContext::load(new)? };
        next.may_replace(&in_use, new)
    }

    /// Sets what the listeners serve. Changes are compared with that, because the files may have changed since.
    pub fn set_tls_in_use(&self, contexts: TlsInUse) {
        self.tls_in_use.store(Arc::new(contexts));
    }

    /// Checks that the stored dynamic settings are in effect. A node must not start without them, because they may keep
    /// records or lock out users. A pending revision that conflicts is rolled back instead.
    pub fn check_stored(&self) -> Result<(), ConfigError> {
        let stored = self.dynamic.load().without_pending_revision();
        let checked = Outcome::of(&self.settings, &|key| dynamic_value(&stored, key)).map(drop);

        self.conflict().map_or(Ok(()), |_| checked).map_err(|error| {
            ConfigError::Invalid(format!(
                "the dynamic settings conflict with this node's own: {error}; change the node's settings, or delete the dynamic one through a running node"
            ))
        })
    }

    /// The conflict, if any, that keeps the latest image's dynamic settings from taking effect.
    pub fn conflict(&self) -> Option<Arc<String>> {
        self.clash.load_full()
    }

    /// Checks that this broker could start and run with the properties of a revision.
    pub fn try_revision(&self, properties: &str) -> Result<(), ConfigError> {
        let parts = revision::parts(properties);
        let settings = self.settings.clone().with_revision("this one", parts.at_start)?;
        let dynamic = self.dynamic.load();
        let value = |key: &str| {
            let revised = parts.dynamic.get(key).filter(|_| !dynamic.broker.contains_key(key));
            revised.cloned().or_else(|| dynamic_value(&dynamic, key))
        };
        match build(&settings, &value)?.unenforced.iter().find(|setting| setting.leaves_open()) {
            Some(setting) => Err(ConfigError::Invalid(format!("{}. {}", setting.what(), setting.remedy()))),
            None => Ok(()),
        }
    }

    /// Rejects a topic setting that this broker would ignore. The controller validates the value itself.
    pub fn check_topic(&self, key: &str, value: &str) -> Result<(), ApiError> {
        flush::check(self.current.load().flush_policy, key, value)
            .map_err(|reason| ApiError::new(ErrorCode::InvalidConfig, reason))
    }

    /// Effective settings of one topic.
    pub fn topic_config(&self, image: &Image, topic: &str) -> TopicConfig {
        let defaults = &self.current.load().topic_defaults;
        match image.topic_config(topic) {
            Some(own) => TopicConfig::resolve(own.iter(), defaults),
            None => defaults.0.clone(),
        }
    }

    /// The per-broker dynamic value.
    pub fn broker_value(&self, key: &str) -> Option<String> {
        self.dynamic.load().broker.get(key).cloned()
    }

    /// The cluster-wide dynamic value.
    pub fn cluster_value(&self, key: &str) -> Option<String> {
        self.dynamic.load().cluster.get(key).cloned()
    }

    /// The effective value of a numeric broker setting.
    pub fn broker_number(&self, key: &str) -> Option<i64> {
        let dynamic = self.dynamic.load();
        let own = |key: &str| self.settings.explicit(key).map(|set| set.value.clone());
        let set = |key: &str| dynamic_value(&dynamic, key).or_else(|| own(key));
        set(key).or_else(|| fallback(key, &set).value)?.trim().parse().ok()
    }

    /// All cluster-wide dynamic values.
    pub fn cluster_values(&self) -> BTreeMap<String, String> {
        (*self.dynamic.load().cluster).clone()
    }

    /// All per-broker dynamic values.
    pub fn broker_values(&self) -> BTreeMap<String, String> {
        (*self.dynamic.load().broker).clone()
    }
}

/// A warning if the cluster-wide `min.insync.replicas` overrides a different static value.
pub(super) fn min_isr_warning(settings: &Settings, cluster: &BTreeMap<String, String>) -> Option<String> {
    let own = settings.explicit(MIN_ISR)?;
    let committed = cluster.get(MIN_ISR)?;
    let value = own.value.trim();
    let source = &own.source;
    (value != committed.trim()).then(|| {
        format!(
            "{MIN_ISR}={value} ({source}) has no effect, the cluster's is {committed}; change that one: kafka-configs.sh --alter --entity-type brokers --entity-default --add-config {MIN_ISR}={value}"
        )
    })
}

/// Ignores dynamic values of read-only settings, which another version may have stored.
fn dynamic_value(dynamic: &DynamicValues, key: &str) -> Option<String> {
    definition(key).filter(|def| def.dynamic != Dynamic::ReadOnly)?;
    dynamic.broker.get(key).or_else(|| dynamic.cluster.get(key)).cloned()
}
