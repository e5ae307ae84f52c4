//! Settings of one listener and mechanism: under which names they are looked for, and the login module among them
//! (`JaasContext.java`).

use millrace_security::sasl::{Mechanism, jaas};

use crate::reader::Reader;

pub const JAAS: &str = "sasl.jaas.config";
pub const HANDLER: &str = "sasl.server.callback.handler.class";

/// Kafka's classes for signed tokens, which are checked here with keys that the settings name.
const SIGNED: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];
/// Kafka's class, and its default, for tokens that everybody can make himself. Here it must be asked for.
pub const UNSECURED: &str =
    "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

/// Classes that Kafka would call; without them others could log in, or nobody.
const CLASSES: [&str; 3] = [HANDLER, "sasl.login.callback.handler.class", "sasl.login.class"];

/// The names that a setting can have for the listener and mechanism, the strongest first.
pub fn names(listener: &str, mechanism: Option<Mechanism>, setting: &str) -> Vec<String> {
    let listener = listener.to_ascii_lowercase();
    let own = mechanism.map(|m| format!("listener.name.{listener}.{}.{setting}", m.name().to_ascii_lowercase()));
    own.into_iter().chain([format!("listener.name.{listener}.{setting}"), setting.to_owned()]).collect()
}

/// The strongest name that has a value, with the value.
pub fn strongest(read: &Reader<'_>, names: Vec<String>) -> Option<(String, String)> {
    names.into_iter().find_map(|name| read.optional(&name).map(|value| (name, value)))
}

/// The login module for the mechanism. One without a mechanism in its name may be for another.
pub fn entry(read: &Reader<'_>, listener: &str, mechanism: Mechanism) -> Result<Option<jaas::Entry>, String> {
    for class in CLASSES {
        let set = strongest(read, names(listener, Some(mechanism), class));
        let served = |value: &str| {
            mechanism == Mechanism::OauthBearer && class == HANDLER && (value == UNSECURED || SIGNED.contains(&value))
        };
        if let Some((key, value)) = set.filter(|(_, value)| !served(value)) {
            return Err(format!("{key}={value}: classes cannot be loaded; remove the setting"));
        }
    }
    let names = names(listener, Some(mechanism), JAAS);
    for (at, key) in names.iter().enumerate() {
        let Some(text) = read.optional(key) else { continue };
        let entry = jaas::Entry::read(&text).map_err(|why| format!("{key}: {why}"))?;
        if entry.module.serves(mechanism) {
            return Ok(Some(entry));
        }
        if at == 0 {
            return Err(format!("{key}: its login module is not the one for {mechanism}"));
        }
    }
    let file = read.jaas.map(Result::as_ref).transpose().map_err(Clone::clone)?;
    file.map_or(Ok(None), |file| file.server_entry(listener, mechanism))
}
