//! What holds where nobody set a value: the default, unless a setting that belongs to it was set. Some defaults are
//! shorter than Kafka's, and one of them must not clash with a value that is fine beside Kafka's.

use millrace_metadata::config::broker;

/// Answers with the value of a setting if somebody set it.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

const HEARTBEAT: &str = "broker.heartbeat.interval.ms";
const SESSION: &str = "broker.session.timeout.ms";
const FETCH_WAIT: &str = "replica.fetch.wait.max.ms";
const SOCKET_TIMEOUT: &str = "replica.socket.timeout.ms";

/// The value of a setting that nobody set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fallback {
    /// `None` is Kafka's null.
    pub value: Option<String>,
    /// The setting that it follows from; `None` for the default.
    pub follows: Option<&'static str>,
}

/// What holds for `key` unless it is set itself.
pub fn fallback(key: &str, set: Lookup<'_>) -> Fallback {
    let default = broker::find(key).and_then(|def| def.default);
    let given = |key: &'static str| Some((key, set(key)?.trim().parse::<i64>().ok()?));
    let followed = default.and_then(|default| default.parse::<i64>().ok()).and_then(|default| {
        let (from, value) = match key {
            // Kafka's defaults: a session is four and a half heartbeats long.
            SESSION => given(HEARTBEAT).map(|(from, beat)| (from, default.max(beat.saturating_mul(9) / 2)))?,
            HEARTBEAT => given(SESSION).map(|(from, session)| (from, default.min(session.saturating_mul(2) / 9)))?,
            // The answer needs time beyond the wait that it was asked to take.
            SOCKET_TIMEOUT => given(FETCH_WAIT).map(|(from, wait)| (from, default.max(wait.saturating_mul(2))))?,
            _ => return None,
        };
        (value != default).then(|| (from, value.clamp(1, i64::from(i32::MAX))))
    });
    match followed {
        Some((from, value)) => Fallback { value: Some(value.to_string()), follows: Some(from) },
        None => Fallback { value: default.map(str::to_owned), follows: None },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What holds for `key` if only `other` is set.
    fn beside(key: &str, other: (&str, &str)) -> Option<String> {
        fallback(key, &|name| (name == other.0).then(|| other.1.to_owned())).value
    }

    #[test]
    fn the_partner_of_a_longer_time_is_longer() {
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
            assert_eq!(beside(key, other).as_deref(), Some(value), "{key} beside {other:?}");
        }
        assert_eq!(beside("log.roll.ms", (FETCH_WAIT, "6000")), None);
    }
}
