//! Hints for rejected settings. Brokers only report that a name or value is invalid.

use millrace_metadata::config::{broker, check_value, group, nearest, topic};
use millrace_metadata::{ErrorCode, ResourceKind};

use crate::config_sources::definition;
use crate::error::Error;

/// Suggests a similar setting. `None` if the name is valid or nothing is similar.
pub fn suggestion(kind: ResourceKind, key: &str) -> Option<String> {
    if definition(kind, key).is_some() {
        return None;
    }

    // Topics and brokers use different names for the same setting.
    let name = match kind {
        ResourceKind::Topic => {
            let same = topic::TABLE.iter().find(|def| topic::synonyms(def.name).iter().any(|(name, _)| *name == key));
            same.or_else(|| nearest(topic::TABLE, key))?.name
        }
        ResourceKind::Broker => match topic::synonyms(key).first() {
            Some((name, _)) => name,
            None => nearest(broker::all().iter().copied(), key)?.name,
        },
        ResourceKind::Group => nearest(group::TABLE, key)?.name,
        ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => return None,
    };

    Some(format!("Did you mean {name}?"))
}

/// Adds a remedy to the error if one of the settings is recognizably wrong.
pub fn with_hint(error: Error, kind: ResourceKind, settings: &[(String, String)]) -> Error {
    let Error::Refused { code: ErrorCode::InvalidConfig | ErrorCode::InvalidRequest, message, .. } = &error else {
        return error;
    };

    // Kafka's protocol has one error code for all settings of a resource. Only the text names the rejected one.
    let mut named = settings.iter().filter(|(key, _)| message.contains(key));
    let remedy = named.find_map(|(key, value)| match definition(kind, key) {
        Some(def) if check_value(def, value).is_err() => Some(format!("{key}: {}", def.doc)),
        Some(_) => dynamic_synonym(key).filter(|_| kind == ResourceKind::Broker).map(|dynamic| {
            format!("Set {dynamic} instead, or roll out {key} with `millrace configuration`, which restarts brokers.")
        }),
        None => suggestion(kind, key),
    });

    match remedy {
        Some(remedy) => Error::failed(error.what(), remedy),
        None => error,
    }
}

/// The dynamic broker setting that overrides a static one: `log.retention.ms` for `log.retention.hours`.
fn dynamic_synonym(key: &str) -> Option<&'static str> {
    let mut chains = topic::TABLE.iter().filter_map(|def| topic::synonyms(def.name).split_first());
    chains.find(|(_, others)| others.iter().any(|(name, _)| *name == key)).map(|((name, _), _)| *name)
}
