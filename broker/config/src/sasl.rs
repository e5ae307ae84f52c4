//! SASL settings of each listener, and this node's credentials for its peers (`BrokerSecurityConfigs.java`).

use std::collections::BTreeMap;
use std::path::PathBuf;

use millrace_metadata::config::list_items;
use millrace_security::sasl::{Credentials, Mechanism, PlainUsers};

use crate::listeners::Listener;
use crate::login_module::{HANDLER, JAAS, entry, first_set, names};
use crate::oauth::{TokenConfig, tokens};
use crate::reader::Reader;

pub(super) const MECHANISMS: &str = "sasl.enabled.mechanisms";
const REAUTH: &str = "connections.max.reauth.ms";
pub(super) const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// Settings that can be overridden under `listener.name.<name>.`. All but the first can also be overridden under
/// `listener.name.<name>.<mechanism>.`.
pub const LISTENER_KEYS: [&str; 4] = [MECHANISMS, JAAS, REAUTH, HANDLER];

/// Broker-wide, because the file also holds the authorization policies.
const ACCESS_KEYS: &str = "sasl.aws.msk.iam.keys.location";

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SaslConfig {
    /// SASL listeners, by name.
    pub listeners: BTreeMap<String, SaslListener>,
    /// Inter-broker credentials. `None` if that listener has no SASL, or on a single node without credentials.
    pub inter_broker: Option<(Mechanism, Credentials)>,
    /// Set if the controller listener has SASL.
    pub controller: Option<ControllerSasl>,
    /// Delay before the response to a failed authentication.
    pub failure_delay_ms: u64,
    /// Maximum frame size before authentication.
    pub max_receive_bytes: usize,
    /// The access key file, if a listener enables AWS_MSK_IAM.
    pub access_keys: Option<PathBuf>,
    /// Whether remote clients may authenticate without TLS (`allow.sasl.without.tls`).
    pub allow_without_tls: bool,
}

/// SASL settings of the controller listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerSasl {
    /// How this node authenticates to controllers.
    pub mechanism: Mechanism,
    pub credentials: Credentials,
    /// Mechanisms that this node's controller accepts.
    pub enabled: Vec<Mechanism>,
    pub plain: PlainUsers,
    /// Session lifetimes of Kafka clients in ms, as in [`SaslListener`].
    pub lifetimes: BTreeMap<Mechanism, u64>,
}

/// SASL settings of one broker listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaslListener {
    pub mechanisms: Vec<Mechanism>,
    pub plain: PlainUsers,
    /// Session lifetime in ms. Sessions of other mechanisms last as long as the connection.
    pub lifetimes: BTreeMap<Mechanism, u64>,
    /// Set with OAUTHBEARER, unless only tokens signed with access keys are accepted.
    pub tokens: Option<TokenConfig>,
}

/// Reads the SASL settings. `inter_broker` names the inter-broker listener. `controller` names the controller listener
/// if it has SASL, and says whether this node listens on it.
pub(super) fn sasl(
    read: &Reader<'_>,
    listeners: &[Listener],
    inter_broker: &str,
    single_node: bool,
    controller: Option<(&str, bool)>,
) -> Result<SaslConfig, String> {
    let with_sasl = || listeners.iter().filter(|listener| listener.protocol.has_sasl());
    let by_name = with_sasl().map(|l| Ok((l.name.clone(), listener(read, &l.name)?)));
    let by_name = by_name.collect::<Result<BTreeMap<_, _>, String>>()?;
    let config = SaslConfig {
        access_keys: access_keys(read, &by_name)?,
        listeners: by_name,
        inter_broker: match with_sasl().find(|listener| listener.name == inter_broker) {
            Some(listener) => between_brokers(read, &listener.name, single_node)?,
            None => None,
        },
        controller: controller.map(|(name, listens)| controller_listener(read, name, listens)).transpose()?,
        failure_delay_ms: read.number("connection.failed.authentication.delay.ms"),
        max_receive_bytes: read.number("sasl.server.max.receive.size"),
        allow_without_tls: read.flag("allow.sasl.without.tls"),
    };

    let idle: i64 = read.number("connections.max.idle.ms");
    if !config.listeners.is_empty() && idle >= 0 && config.failure_delay_ms >= idle.unsigned_abs() {
        return Err(format!(
            "connection.failed.authentication.delay.ms={} must be less than connections.max.idle.ms={idle}",
            config.failure_delay_ms
        ));
    }
    Ok(config)
}

fn listener(read: &Reader<'_>, name: &str) -> Result<SaslListener, String> {
    let (key, value) = first_set(read, names(name, None, MECHANISMS)).unwrap_or_default();
    let mechanisms = list_items(&value).into_iter().map(|item| mechanism(&key, item)).collect::<Result<Vec<_>, _>>()?;
    if mechanisms.is_empty() {
        return Err(format!("listener {name} uses SASL, and {MECHANISMS} names no mechanism; set it to SCRAM-SHA-512"));
    }

    let mut plain = PlainUsers::default();
    for mechanism in &mechanisms {
        let module = entry(read, name, *mechanism)?;
        if *mechanism == Mechanism::Plain {
            plain = module.map(|entry| entry.users()).unwrap_or_default();
        }
    }

    if mechanisms.contains(&Mechanism::Plain) && plain.is_empty() {
        let key = &names(name, Some(Mechanism::Plain), JAAS)[0];
        return Err(format!(
            "listener {name} has PLAIN enabled and no users for it; name them in {key}, as user_alice=\"…\", or leave PLAIN out of {MECHANISMS}"
        ));
    }

    let tokens = if mechanisms.contains(&Mechanism::OauthBearer) {
        tokens(read, name, mechanisms.contains(&Mechanism::AwsMskIam))?
    } else {
        None
    };
    Ok(SaslListener { lifetimes: lifetimes(read, name, &mechanisms), mechanisms, plain, tokens })
}

fn lifetimes(read: &Reader<'_>, name: &str, mechanisms: &[Mechanism]) -> BTreeMap<Mechanism, u64> {
    let lifetime = |mechanism: &Mechanism| {
        let (_, ms) = first_set(read, names(name, Some(*mechanism), REAUTH))?;
        ms.parse().ok().filter(|ms| *ms > 0).map(|ms| (*mechanism, ms))
    };
    mechanisms.iter().filter_map(lifetime).collect()
}

fn controller_listener(read: &Reader<'_>, name: &str, listens: bool) -> Result<ControllerSasl, String> {
    let with_password =
        |text: &str| Mechanism::from_name(text).filter(|m| matches!(m, Mechanism::Plain | Mechanism::Scram(_)));
    let text = read.text(CONTROLLER_MECHANISM);
    let mechanism = with_password(&text).ok_or_else(|| {
        format!(
            "{CONTROLLER_MECHANISM}={text}: listener {name} uses SASL; choose PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"
        )
    })?;
    let key = |mechanism| names(name, Some(mechanism), JAAS).swap_remove(0);
    let credentials = entry(read, name, mechanism)?.and_then(|entry| entry.own()).ok_or_else(|| {
        format!(
            "listener {name} uses SASL, and this node has no credentials; add username and password to {}",
            key(mechanism)
        )
    })?;

    let (_, enabled) = first_set(read, names(name, None, MECHANISMS)).unwrap_or_default();
    let enabled: Vec<Mechanism> = list_items(&enabled).into_iter().filter_map(with_password).collect();
    let plain = entry(read, name, Mechanism::Plain)?.map(|entry| entry.users()).unwrap_or_default();
    if listens && !enabled.contains(&mechanism) {
        return Err(format!("{CONTROLLER_MECHANISM}={text}: add it to {MECHANISMS} for listener {name}"));
    }
    if listens && mechanism == Mechanism::Plain && plain.is_empty() {
        return Err(format!("listener {name} has no PLAIN users; name them in {}, as user_node=\"…\"", key(mechanism)));
    }
    Ok(ControllerSasl { mechanism, credentials, lifetimes: lifetimes(read, name, &enabled), enabled, plain })
}

fn access_keys(read: &Reader<'_>, listeners: &BTreeMap<String, SaslListener>) -> Result<Option<PathBuf>, String> {
    let uses = |listener: &SaslListener| listener.mechanisms.contains(&Mechanism::AwsMskIam);
    let Some((name, _)) = listeners.iter().find(|(_, listener)| uses(listener)) else { return Ok(None) };
    let missing = || {
        format!(
            "listener {name} has AWS_MSK_IAM enabled and no access keys for it; name a file with them in {ACCESS_KEYS}"
        )
    };
    read.optional(ACCESS_KEYS).filter(|path| !path.is_empty()).map(PathBuf::from).ok_or_else(missing).map(Some)
}

fn mechanism(key: &str, name: &str) -> Result<Mechanism, String> {
    let known = || Mechanism::ALL.map(Mechanism::name).join(", ");
    Mechanism::from_name(name)
        .ok_or_else(|| format!("{key}: {name} is not available; supported mechanisms: {}", known()))
}

/// A single node needs no credentials.
fn between_brokers(
    read: &Reader<'_>,
    name: &str,
    single_node: bool,
) -> Result<Option<(Mechanism, Credentials)>, String> {
    let text = read.text(INTER_BROKER_MECHANISM);
    let enabled = listener(read, name)?.mechanisms;
    let chosen = match mechanism(INTER_BROKER_MECHANISM, &text) {
        Ok(chosen) if enabled.contains(&chosen) => chosen,
        _ if single_node => return Ok(None),
        Ok(_) => {
            return Err(format!(
                "{INTER_BROKER_MECHANISM}={text}: inter-broker listener {name} does not enable it in {MECHANISMS}"
            ));
        }
        Err(_) => {
            return Err(format!(
                "{INTER_BROKER_MECHANISM}={text}: inter-broker listener {name} uses SASL; choose one of its mechanisms"
            ));
        }
    };
    if matches!(chosen, Mechanism::OauthBearer | Mechanism::AwsMskIam) {
        return Err(format!(
            "{INTER_BROKER_MECHANISM}={text}: inter-broker authentication needs a password; choose PLAIN or SCRAM"
        ));
    }

    let own = entry(read, name, chosen)?.and_then(|entry| entry.own());
    if own.is_none() && !single_node {
        let key = &names(name, Some(chosen), JAAS)[0];
        return Err(format!(
            "inter-broker listener {name} uses SASL, but this broker has no credentials; add username and password to {key}"
        ));
    }
    Ok(own.map(|own| (chosen, own)))
}
