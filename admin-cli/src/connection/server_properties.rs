//! Derives client settings from a broker's `server.properties`, using the inter-broker listener, certificate and user.

use super::SERVERS;
use super::settings::{JAAS, MECHANISM, PROTOCOL, Properties, TOKEN};

/// Settings that identify a server's file.
const SERVER_KEYS: [&str; 5] = ["advertised.listeners", "broker.id", "listeners", "node.id", "process.roles"];
/// Kafka's default listener (`SocketServerConfigs.java`).
const LISTENERS: &str = "PLAINTEXT://localhost:9092";

/// Converts broker settings to client settings, and leaves other files unchanged. Explicit client settings take
/// precedence.
pub fn as_client(properties: Properties) -> Properties {
    // Connect workers also have listeners, but they set bootstrap servers.
    if properties.contains_key(SERVERS) || !SERVER_KEYS.iter().any(|key| properties.contains_key(*key)) {
        return properties;
    }

    let text = |key: &str| properties.get(key).map(String::as_str).filter(|value| !value.is_empty());
    let protocols = pairs(text("listener.security.protocol.map").unwrap_or_default(), ":");
    let protocol = |name: &str| find(&protocols, name).unwrap_or(name).to_owned();
    let Some((name, address)) = listener(&text, &protocol) else { return properties };

    let mechanism = text("sasl.mechanism.inter.broker.protocol").unwrap_or("GSSAPI");
    let mut client = Properties::from([
        (SERVERS.to_owned(), address),
        (PROTOCOL.to_owned(), protocol(&name)),
        (MECHANISM.to_owned(), mechanism.to_owned()),
    ]);
    let of_client = |key: &str| key.starts_with("ssl.") || [PROTOCOL, MECHANISM, JAAS, TOKEN].contains(&key);
    client.extend(properties.iter().filter(|(key, _)| of_client(key)).map(|(key, value)| (key.clone(), value.clone())));

    // Mechanism settings override listener settings, which override global ones.
    let of_listener = format!("listener.name.{}.", name.to_lowercase());
    let of_mechanism = mechanism.to_lowercase() + ".";
    let own = properties.iter().filter_map(|(key, value)| Some((key.strip_prefix(&of_listener)?, value)));
    let (exact, general): (Vec<_>, Vec<_>) = own.partition(|(key, _)| key.starts_with(&of_mechanism));
    let exact = exact.into_iter().map(|(key, value)| (&key[of_mechanism.len()..], value));
    let both = general.into_iter().chain(exact).filter(|(key, _)| of_client(key));
    client.extend(both.map(|(key, value)| (key.to_owned(), value.clone())));
    client
}

/// The inter-broker listener's name and address, chosen as the broker does.
fn listener<'a>(
    text: &impl Fn(&str) -> Option<&'a str>,
    protocol: &impl Fn(&str) -> String,
) -> Option<(String, String)> {
    let controllers = text("controller.listener.names").unwrap_or_default().to_uppercase();
    let mut all = pairs(text("listeners").unwrap_or(LISTENERS), "://");
    all.retain(|(name, _)| !controllers.split(',').any(|controller| controller.trim() == name));

    let wanted = text("security.inter.broker.protocol").unwrap_or("PLAINTEXT").to_uppercase();
    let found = match text("inter.broker.listener.name") {
        Some(named) => all.iter().find(|(name, _)| name.eq_ignore_ascii_case(named)),
        None => all.iter().find(|(name, _)| *name == wanted),
    };
    let found = found.or_else(|| all.iter().find(|(name, _)| protocol(name) == wanted)).or(all.first());
    let (name, bound) = found?;
    let advertised = pairs(text("advertised.listeners").unwrap_or_default(), "://");
    let (host, port) = find(&advertised, name).unwrap_or(bound).rsplit_once(':')?;
    let is_everywhere = ["", "0.0.0.0", "[::]"].contains(&host);
    Some((name.clone(), format!("{}:{port}", if is_everywhere { "localhost" } else { host })))
}

/// Parses `NAME:value,…`, keeping the order.
fn pairs(text: &str, between: &str) -> Vec<(String, String)> {
    let pairs = text.split(',').filter_map(|pair| pair.split_once(between));
    pairs.map(|(name, value)| (name.trim().to_uppercase(), value.trim().to_owned())).collect()
}

fn find<'a>(pairs: &'a [(String, String)], name: &str) -> Option<&'a str> {
    pairs.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(lines: &[&str]) -> Vec<String> {
        let properties = lines.iter().filter_map(|line| line.split_once('='));
        let client = as_client(properties.map(|(key, value)| (key.to_owned(), value.to_owned())).collect());
        client.into_iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    #[test]
    fn uses_the_inter_broker_settings() {
        let plain = ["bootstrap.servers=localhost:9092", "sasl.mechanism=GSSAPI", "security.protocol=PLAINTEXT"];
        assert_eq!(client(&["node.id=1", "log.dirs=/data"]), plain);
        assert_eq!(client(&["listeners=PLAINTEXT://:9092,CONTROLLER://:9093", "acks=all"]), plain);
        let lines = [
            "listeners=CLIENTS://0.0.0.0:9094,INNER://node1:9095,CONTROLLER://:9093",
            "advertised.listeners=CLIENTS://shop.example:9094",
            "controller.listener.names=CONTROLLER",
            "inter.broker.listener.name=inner",
            "listener.security.protocol.map=CLIENTS:SSL, INNER:SASL_SSL, CONTROLLER:SSL",
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
            "sasl.jaas.config=for all",
            "listener.name.inner.scram-sha-512.sasl.jaas.config=for this one",
            "listener.name.inner.ssl.truststore.location=inner.pem",
            "listener.name.clients.ssl.truststore.location=clients.pem",
            "ssl.truststore.type=PEM",
        ];
        let expected = [
            "bootstrap.servers=node1:9095",
            "sasl.jaas.config=for this one",
            "sasl.mechanism=SCRAM-SHA-512",
            "security.protocol=SASL_SSL",
            "ssl.truststore.location=inner.pem",
            "ssl.truststore.type=PEM",
        ];
        assert_eq!(client(&lines), expected);
        // If none is named, take the first with the inter-broker protocol.
        let lines =
            ["listeners=CLIENTS://:9094,INNER://:9095", "listener.security.protocol.map=CLIENTS:SSL,INNER:PLAINTEXT"];
        assert_eq!(client(&lines)[0], "bootstrap.servers=localhost:9095");
        for of_others in [["acks=all", "security.protocol=SSL"], ["bootstrap.servers=a:1", "listeners=http://:8083"]] {
            assert_eq!(client(&of_others), of_others);
        }
    }
}
