//! Values of unset settings. Some defaults are shorter than Kafka's, so they scale with a related setting. Otherwise
//! they could conflict with a value that is valid in Kafka.

use millrace_metadata::config::broker;

/// Returns the value of a setting if it was set explicitly.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

const HEARTBEAT: &str = "broker.heartbeat.interval.ms";
const SESSION: &str = "broker.session.timeout.ms";
const FETCH_WAIT: &str = "replica.fetch.wait.max.ms";
const SOCKET_TIMEOUT: &str = "replica.socket.timeout.ms";

/// The value of an unset setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fallback {
    /// `None` is Kafka's null.
    pub value: Option<String>,
    /// The setting that the value is derived from, or `None` for the plain default.
    pub derived_from: Option<&'static str>,
}

/// The value of `key` if it is not set.
pub fn fallback(key: &str, set: Lookup<'_>) -> Fallback {
    let default = broker::find(key).and_then(|def| def.default);
    let given = |key: &'static str| Some((key, set(key)?.trim().parse::<i64>().ok()?));
    let derived = default.and_then(|default| default.parse::<i64>().ok()).and_then(|default| {
        let (from, value) = match key {
            // With Kafka's defaults, a session lasts 4.5 heartbeat intervals.
            SESSION => {
                given(HEARTBEAT).map(|(from, heartbeat)| (from, default.max(heartbeat.saturating_mul(9) / 2)))?
            }
            HEARTBEAT => given(SESSION).map(|(from, session)| (from, default.min(session.saturating_mul(2) / 9)))?,
            // The timeout must leave time for the response after the fetch wait.
            SOCKET_TIMEOUT => given(FETCH_WAIT).map(|(from, wait)| (from, default.max(wait.saturating_mul(2))))?,
            _ => return None,
        };
        (value != default).then(|| (from, value.clamp(1, i64::from(i32::MAX))))
    });

    match derived {
        Some((from, value)) => Fallback { value: Some(value.to_string()), derived_from: Some(from) },
        None => Fallback { value: default.map(str::to_owned), derived_from: None },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The value of `key` if only `other` is set.
    fn default_with(key: &str, other: (&str, &str)) -> Option<String> {
        fallback(key, &|name| (name == other.0).then(|| other.1.to_owned())).value
    }

    #[test]
    fn defaults_scale_with_related_settings() {
        for (key, other, value) in [
            (SESSION, (HEARTBEAT, "500"), "3000"),
            (SESSION, (HEARTBEAT, "2000"), "9000"),
            (SESSION, (HEARTBEAT, "2147483647"), "2147483647"),
            (HEARTBEAT, (SESSION, "9000"), "500"),
            (HEARTBEAT, (SESSION, "900"), "200"),
            (HEARTBEAT, (SESSION, "1"), "1"),
            (SOCKET_TIMEOUT, (FETCH_WAIT, "500"), "5000"),
            (SOCKET_TIMEOUT, (FETCH_WAIT, "6000"), "12000"),
            ("num.partitions", (FETCH_WAIT, "6000"), "1"),
        ] {
            assert_eq!(default_with(key, other).as_deref(), Some(value), "{key} with {other:?}");
        }
        assert_eq!(default_with("log.roll.ms", (FETCH_WAIT, "6000")), None);
    }
}
