//! Parses `bootstrap.servers` and connects to the first server that responds.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::config::ClientConfig;
use crate::connection::Connection;
use crate::error::{Error, UnreachableCause};

/// Delay before the next server is tried in parallel, so that a broker that hangs does not cost a whole timeout.
const ATTEMPT_DELAY: Duration = Duration::from_secs(1);

/// `host:port` of each server. A listener name prefix is ignored, as in Kafka's clients (`Utils.getHost`).
pub(crate) fn parse_servers(servers: &str) -> Vec<String> {
    let listed = servers.split(',').flat_map(str::split_whitespace);
    listed.map(|server| with_port(server.split_once("://").map_or(server, |(_, address)| address))).collect()
}

fn with_port(server: &str) -> String {
    let bare_v6 = server.matches(':').count() > 1 && !server.starts_with('[');
    if bare_v6 {
        format!("[{server}]:9092")
    } else if server.ends_with(']') || !server.contains(':') {
        format!("{server}:9092")
    } else {
        server.to_owned()
    }
}

/// After a [`Error::Handshake`] no further server is tried, and that error is returned unless an attempt that has
/// already started succeeds. Every other failure is reported as [`Error::Unreachable`].
pub(crate) async fn connect_any(servers: &[String], config: &Arc<ClientConfig>) -> Result<Connection, Error> {
    let mut untried = servers.iter();
    let mut attempts = FuturesUnordered::new();
    let mut fatal = None;
    let mut cause = UnreachableCause::NoAddress;

    loop {
        if fatal.is_none()
            && let Some(server) = untried.next()
        {
            attempts.push(Connection::open(server, config));
        }

        let Ok(result) = timeout(ATTEMPT_DELAY, attempts.next()).await else { continue };
        match result {
            Some(Ok(connection)) => return Ok(connection),
            Some(Err(Error::Unreachable { cause: last, .. })) => cause = last,
            Some(Err(Error::Request(error))) => cause = UnreachableCause::Transport(error),
            Some(Err(error)) => fatal = Some(error),
            None => {
                return Err(fatal.unwrap_or(Error::Unreachable { servers: servers.join(","), broker_id: None, cause }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_defaults_to_9092() {
        assert_eq!(with_port("kafka"), "kafka:9092");
        assert_eq!(with_port("kafka:19092"), "kafka:19092");
        assert_eq!(with_port("[::1]:19092"), "[::1]:19092");
        assert_eq!(with_port("[::1]"), "[::1]:9092");
        assert_eq!(with_port("::1"), "[::1]:9092");
    }

    #[test]
    fn listener_prefixes_and_separators_match_kafka() {
        assert_eq!(parse_servers("PLAINTEXT://a:1, SASL_SSL://[::1]:2 c,"), ["a:1", "[::1]:2", "c:9092"]);
    }
}
