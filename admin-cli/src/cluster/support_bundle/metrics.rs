//! Scrapes a broker's metrics from its `http.listeners`.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use millrace_client::CallError;
use millrace_client::{Broker, Client};
use millrace_http_client::{direct, no_tls, root_cause};
use millrace_metadata::config::list_items;
use millrace_metadata::{ConfigResource, ResourceKind};
use reqwest::StatusCode;

use crate::admin::config_sources::settings;

const HTTP_LISTENERS: &str = "http.listeners";
/// Several times the size of the default `metrics.max.series`.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Returns the text of `/metrics`, or why there is none.
pub async fn scrape(client: &Client, broker: &Broker) -> Result<String, String> {
    let resource = ConfigResource::new(ResourceKind::Broker, broker.id.to_string());
    let found = settings(client, &resource, &[HTTP_LISTENERS.to_owned()]).await.map_err(|error| error.what())?;
    let listeners = found.into_iter().find_map(|setting| setting.value).unwrap_or_default();

    let advertised = resolve(&broker.address()).await;
    let mut failure = format!("the broker has no {HTTP_LISTENERS}");
    for listener in list_items(&listeners) {
        let addresses = addresses(&resolve(listener).await, &advertised);
        if addresses.is_empty() {
            failure = format!("{HTTP_LISTENERS} is {listeners}, which cannot be reached from this machine");
        }

        for address in addresses {
            match get(client, address).await {
                Ok(text) => return Ok(text),
                Err(cause) => failure = format!("{address}: {cause}"),
            }
        }
    }
    Err(failure)
}

async fn resolve(address: &str) -> Vec<SocketAddr> {
    let address = if address.starts_with(':') { format!("0.0.0.0{address}") } else { address.to_owned() };
    tokio::net::lookup_host(address).await.map(Iterator::collect).unwrap_or_default()
}

/// Where a listener can be reached from here. On another machine, a loopback address would lead to a different process.
fn addresses(bound: &[SocketAddr], advertised: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut addresses = Vec::new();
    for address in bound {
        if address.ip().is_unspecified() {
            addresses.extend(advertised.iter().map(|host| SocketAddr::new(host.ip(), address.port())));
        } else if !address.ip().is_loopback() || advertised.iter().any(|host| is_local(host.ip())) {
            addresses.push(*address);
        }
    }
    addresses
}

/// Only an address of this machine can be bound.
fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

async fn get(client: &Client, address: SocketAddr) -> Result<String, CallError> {
    let cause = |error: reqwest::Error| CallError::Unavailable(root_cause(&error));
    let http = direct(no_tls()).timeout(client.config().request_timeout).build().map_err(cause)?;
    let mut response = http.get(format!("http://{address}/metrics")).send().await.map_err(cause)?;
    if !response.status().is_success() {
        let why = format!("status {}", response.status());
        return Err(match response.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => CallError::Denied(why),
            _ => CallError::Unavailable(why),
        });
    }

    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(cause)? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(CallError::Unavailable(format!("the response exceeds {RESPONSE_BYTES_MAX} bytes")));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(String::from_utf8_lossy(&body).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loopback_listener_is_used_only_on_its_own_machine() {
        let reachable = |bound: &str, advertised: &str| {
            let found = addresses(&[bound.parse().unwrap()], &[advertised.parse().unwrap()]);
            found.iter().map(SocketAddr::to_string).collect::<Vec<_>>()
        };
        assert_eq!(reachable("127.0.0.1:9644", "127.0.0.1:9092"), ["127.0.0.1:9644"]);
        assert_eq!(reachable("127.0.0.1:9644", "192.0.2.7:9092"), [""; 0]);
        assert_eq!(reachable("0.0.0.0:9644", "192.0.2.7:9092"), ["192.0.2.7:9644"]);
        assert_eq!(reachable("192.0.2.8:9644", "192.0.2.7:9092"), ["192.0.2.8:9644"]);
    }
}
