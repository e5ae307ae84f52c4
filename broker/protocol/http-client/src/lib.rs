//! The settings that outgoing HTTP clients start from.

pub mod s3_url;

use std::error::Error;
use std::sync::Arc;

use millrace_security::tls::{TlsError, TlsSettings, anonymous_client_config, client_config};
use object_store::client::{HttpClient, HttpConnector};
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Url};
use rustls::{ClientConfig, RootCertStore};

/// A client for downloads: it uses the environment's proxy, and follows redirects.
pub fn proxied(tls: ClientConfig) -> ClientBuilder {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent(concat!("millrace/", env!("CARGO_PKG_VERSION")))
}

/// A client that connects only to the URL of each request: it uses no proxy, and follows no redirect.
pub fn direct(tls: ClientConfig) -> ClientBuilder {
    proxied(tls).no_proxy().redirect(Policy::none())
}

/// Verifies servers and their names. `truststore` replaces the system's CAs.
pub fn verifying_tls(truststore: Option<&str>) -> Result<ClientConfig, TlsError> {
    let settings = TlsSettings::read(&|key| match key {
        "ssl.truststore.location" => truststore.map(str::to_owned),
        "ssl.endpoint.identification.algorithm" => Some("https".to_owned()),
        _ => None,
    });
    client_config(&settings).map(Arc::unwrap_or_clone)
}

/// Trusts the system's CAs, of which there may be none.
pub fn system_tls() -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    anonymous_client_config(roots)
}

/// Makes `object_store` use one of these clients.
#[derive(Debug, Clone)]
pub struct Connector(pub reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _: &object_store::ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// Trusts no server. `reqwest` needs a TLS configuration even for HTTP, and the host may have no CA certificates.
pub fn no_tls() -> ClientConfig {
    anonymous_client_config(RootCertStore::empty())
}

pub fn tls_for(url: &Url, truststore: Option<&str>) -> Result<ClientConfig, TlsError> {
    if url.scheme() == "https" { verifying_tls(truststore) } else { Ok(no_tls()) }
}

/// The innermost error. The outer ones of an HTTP client say little, and repeat the URL.
pub fn root_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
