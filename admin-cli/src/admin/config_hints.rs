//! What helps somebody whose settings were refused. Brokers only say that a name or a value is wrong.

use millrace_metadata::config::{broker, check_value, group, nearest, topic};
use millrace_metadata::{ErrorCode, ResourceKind};

use super::config_sources::definition;
use crate::error::Error;

/// Asks whether another setting was meant; `None` if there is one of this name, or none like it.
pub fn meant(kind: ResourceKind, key: &str) -> Option<String> {
    if definition(kind, key).is_some() {
        return None;
    }
    // Topics and brokers have different names for the same thing.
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

/// The refusal of these settings, with a remedy if one of them is visibly wrong.
pub fn advised(error: Error, kind: ResourceKind, settings: &[(String, String)]) -> Error {
    let Error::Refused { code: ErrorCode::InvalidConfig | ErrorCode::InvalidRequest, message, .. } = &error else {
        return error;
    };
    let mut named = settings.iter().filter(|(key, _)| message.contains(key));
    let remedy = named.find_map(|(key, value)| match definition(kind, key) {
        Some(def) => check_value(def, value).is_err().then(|| format!("{key}: {}", def.doc)),
        None => meant(kind, key),
    });
    match remedy {
        Some(remedy) => Error::failed(error.what(), remedy),
        None => error,
    }
}
