//! From a list of servers to the first connection.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;

use super::connection::{Connection, Plan};
use crate::frame::Error;

/// A server that is silent for this long has the next one tried beside it: the command is needed most when a broker hangs.
const HEAD_START: Duration = Duration::from_secs(1);

/// `host:port` of each server in `bootstrap.servers`. The name of a listener may stand before it, as for Kafka's clients
/// (`Utils.getHost`), and means nothing.
pub fn addresses(servers: &str) -> Vec<String> {
    let listed = servers.split(',').flat_map(str::split_whitespace);
    listed.map(|server| with_port(server.split_once("://").map_or(server, |(_, address)| address))).collect()
}

/// Kafka's port is added when the address has none.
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

/// Connects to the first of these that answers.
///
/// # Errors
/// `Unfit` if the settings do not fit a server: those behind it are not tried. Otherwise `Unreachable`.
pub async fn first(servers: &[String], plan: &Plan) -> Result<Connection, Error> {
    let (mut untried, mut attempts) = (servers.iter(), FuturesUnordered::new());
    let (mut unfit, mut reason) = (None, "no address given".to_owned());
    loop {
        if unfit.is_none() {
            attempts.extend(untried.next().map(|server| Connection::open(server, plan)));
        }
        let Ok(ended) = timeout(HEAD_START, attempts.next()).await else { continue };
        match ended {
            Some(Ok(connection)) => return Ok(connection),
            Some(Err(error @ Error::Unfit { .. })) => unfit = Some(error),
            Some(Err(Error::Unreachable { reason: why, .. })) => reason = why,
            Some(Err(error)) => reason = error.what(),
            None => return Err(unfit.unwrap_or(Error::Unreachable { servers: servers.join(","), reason })),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_may_be_left_out() {
        assert_eq!(with_port("kafka"), "kafka:9092");
        assert_eq!(with_port("kafka:19092"), "kafka:19092");
        assert_eq!(with_port("[::1]:19092"), "[::1]:19092");
        assert_eq!(with_port("[::1]"), "[::1]:9092");
        assert_eq!(with_port("::1"), "[::1]:9092");
    }

    #[test]
    fn servers_are_listed_as_for_other_clients() {
        assert_eq!(addresses("PLAINTEXT://a:1, SASL_SSL://[::1]:2 c,"), ["a:1", "[::1]:2", "c:9092"]);
    }
}
