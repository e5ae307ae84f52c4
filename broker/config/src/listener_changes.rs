//! Decides what dynamic settings do to the running listeners. Kafka stores many that change nothing (KIP-226).

use std::cell::RefCell;
use std::collections::BTreeSet;

use millrace_metadata::config::broker;
use millrace_security::sasl::{Mechanism, jaas};

use crate::broker_config::BrokerConfig;
use crate::build::build;
use crate::defaults::Lookup;
use crate::error::ConfigError;
use crate::listeners::LISTENER_KEYS;
use crate::login_module::JAAS;
use crate::sasl::{INTER_BROKER_MECHANISM, MECHANISMS, SaslConfig};
use crate::settings::{Settings, definition};

const CLIENT_AUTH: &str = "ssl.client.auth";

/// The dynamic settings with which an operator locks clients out.
const RESTRICTIONS: [&str; 7] = [
    JAAS,
    MECHANISMS,
    CLIENT_AUTH,
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
];

/// Whether the setting decides who can authenticate with SASL, or how this broker does.
pub fn changes_sasl_users(key: &str) -> bool {
    [JAAS, MECHANISMS, INTER_BROKER_MECHANISM].contains(&unprefixed(key))
}

fn unprefixed(key: &str) -> &str {
    broker::base_name(key).unwrap_or(key)
}

fn is_default(key: &str, value: &str) -> bool {
    definition(key).is_some_and(|def| def.default == Some(value.trim()))
}

/// A configuration with dynamic values, and the keys that it depends on.
pub(super) struct Outcome<'a> {
    pub config: BrokerConfig,
    settings: &'a Settings,
    /// Lacks the keys that a more specific one overrides, and those of unknown listeners and disabled mechanisms.
    read_keys: BTreeSet<String>,
}

impl<'a> Outcome<'a> {
    pub fn of(settings: &'a Settings, dynamic: Lookup<'_>) -> Result<Outcome<'a>, ConfigError> {
        let read_keys = RefCell::new(BTreeSet::new());
        let recording = |key: &str| dynamic(key).inspect(|_| _ = read_keys.borrow_mut().insert(key.to_owned()));
        let config = build(settings, &recording)?;
        Ok(Outcome { config, settings, read_keys: read_keys.into_inner() })
    }

    /// Whether a dynamic value deserves the warning about settings without effect. As at startup, a default does not.
    pub fn is_ignored(&self, key: &str, value: &str) -> bool {
        let setting = unprefixed(key);
        let has_effect = if RESTRICTIONS.contains(&setting) || LISTENER_KEYS.contains(&setting) {
            self.is_applied(key, value)
        } else {
            self.settings.has_effect(key)
        };
        !has_effect && !is_default(key, value)
    }

    /// Refuses a restriction that reaches no listener, if there is one that it could be meant for.
    pub fn check_restriction(&self, key: &str, value: &str) -> Result<(), String> {
        let setting = unprefixed(key);
        let requires_certificates = setting == CLIENT_AUTH && value.trim() == "required";
        let could_be_meant = requires_certificates || self.has_listener_for(setting);
        if !RESTRICTIONS.contains(&setting) || !could_be_meant || !self.is_ignored(key, value) {
            return Ok(());
        }

        let example = if setting == JAAS { "MECHANISM." } else { "" };
        Err(format!(
            "{key} would restrict no listener; check the listener's name, protocol and mechanisms, and write listener.name.NAME.{example}{setting}"
        ))
    }

    /// Refuses SASL changes that need what a node loads only at startup, before it knows its dynamic settings.
    pub fn check_sasl(&self) -> Result<(), String> {
        let at_start = build(self.settings, &|_| None).map_err(|error| error.to_string())?.sasl;
        let SaslConfig { listeners, controller, .. } = &self.config.sasl;
        if *controller != at_start.controller {
            return Err(
                "the controller listener's SASL settings cannot be changed while the node runs; set them in its configuration, or name another listener with the listener.name. prefix"
                    .to_owned(),
            );
        }

        for ((name, new), old) in listeners.iter().zip(at_start.listeners.values()) {
            let is_added = |mechanism| new.mechanisms.contains(&mechanism) && !old.mechanisms.contains(&mechanism);
            let has_other_keys = new.tokens.is_some() && new.tokens != old.tokens;
            if is_added(Mechanism::OauthBearer) || is_added(Mechanism::AwsMskIam) || has_other_keys {
                return Err(format!(
                    "listener {name} loads the keys for OAUTHBEARER and AWS_MSK_IAM at startup; change these mechanisms in the broker's configuration"
                ));
            }
        }
        Ok(())
    }

    fn is_applied(&self, key: &str, value: &str) -> bool {
        let setting = unprefixed(key);
        self.read_keys.contains(key) && self.has_listener_for(setting) && (setting != JAAS || self.has_users_of(value))
    }

    fn has_listener_for(&self, setting: &str) -> bool {
        let BrokerConfig { tls, sasl, .. } = &self.config;
        match setting.split('.').next() {
            Some("ssl") => !tls.is_empty(),
            Some("sasl") => !sasl.listeners.is_empty() || sasl.controller.is_some(),
            _ => true,
        }
    }

    /// A key without a mechanism is also read for SCRAM, which skips a module with PLAIN users.
    fn has_users_of(&self, module: &str) -> bool {
        let Ok(entry) = jaas::Entry::read(module.trim()) else { return false };
        let users = entry.users();
        users.is_empty() || self.config.sasl.listeners.values().any(|listener| listener.plain == users)
    }
}
