//! Resolves settings and the JAAS login module for a listener and mechanism (`JaasContext.java`).

use millrace_security::sasl::{Mechanism, jaas};

use crate::reader::Reader;

pub const JAAS: &str = "sasl.jaas.config";
pub const HANDLER: &str = "sasl.server.callback.handler.class";

/// Kafka's validators for signed tokens. Millrace validates such tokens itself, with the configured JWKS.
const JWT_VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];
/// Kafka's default validator, which accepts unsigned tokens that anyone can forge. Millrace requires it to be explicit.
pub const UNSECURED: &str =
    "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

/// Settings that name Java classes. Ignoring one could admit the wrong clients or lock everyone out.
const CLASSES: [&str; 3] = [HANDLER, "sasl.login.callback.handler.class", "sasl.login.class"];

/// The keys of a setting for the listener and mechanism, in order of precedence.
pub fn names(listener: &str, mechanism: Option<Mechanism>, setting: &str) -> Vec<String> {
    let listener = listener.to_ascii_lowercase();
    let own = mechanism.map(|m| format!("listener.name.{listener}.{}.{setting}", m.name().to_ascii_lowercase()));
    own.into_iter().chain([format!("listener.name.{listener}.{setting}"), setting.to_owned()]).collect()
}

/// The first key that has a value, and that value.
pub fn first_set(read: &Reader<'_>, names: Vec<String>) -> Option<(String, String)> {
    names.into_iter().find_map(|name| read.optional(&name).map(|value| (name, value)))
}

/// The login module for the mechanism. A key without a mechanism prefix may hold another mechanism's module.
pub fn entry(read: &Reader<'_>, listener: &str, mechanism: Mechanism) -> Result<Option<jaas::Entry>, String> {
    for class in CLASSES {
        let set = first_set(read, names(listener, Some(mechanism), class));
        let is_built_in = |value: &str| {
            mechanism == Mechanism::OauthBearer
                && class == HANDLER
                && (value == UNSECURED || JWT_VALIDATORS.contains(&value))
        };
        if let Some((key, value)) = set.filter(|(_, value)| !is_built_in(value)) {
            return Err(format!("{key}={value}: classes cannot be loaded; remove the setting"));
        }
    }

    let names = names(listener, Some(mechanism), JAAS);
    for (index, key) in names.iter().enumerate() {
        let Some(text) = read.optional(key) else { continue };
        let entry = jaas::Entry::read(&text).map_err(|reason| format!("{key}: {reason}"))?;
        if entry.module.serves(mechanism) {
            return Ok(Some(entry));
        }
        if index == 0 {
            return Err(format!("{key}: the login module does not support {mechanism}"));
        }
    }

    let file = read.jaas.map(Result::as_ref).transpose().map_err(Clone::clone)?;
    file.map_or(Ok(None), |file| file.server_entry(listener, mechanism))
}
