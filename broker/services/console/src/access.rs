//! The checks that precede every request: the peer's address, TLS, `Host` and `Origin`.

use axum::http::header::{HOST, ORIGIN};
use axum::http::request::Parts;
use millrace_http::Peer;
use millrace_http::origin::{self, Host};

use crate::host::{Authentication, Options};

/// # Errors
/// The reason for refusing the request, with the remedy.
pub fn check(options: &Options, request: &Parts, peer: &Peer) -> Result<(), &'static str> {
    let header = |name: &str| request.headers.get(name).and_then(|value| value.to_str().ok());
    let host = Host::of(request);
    let address = peer.address.ip();

    match options.authentication {
        Authentication::Loopback if !origin::is_local(request, address) || host != Host::Loopback => Err(
            "The cluster authenticates nobody, so the console serves only browsers on the broker's machine, at localhost, without a proxy. Use an SSH tunnel, or add a SASL listener.",
        ),
        Authentication::Unavailable => Err(
            "The console cannot sign users in with client certificates. Add a SASL listener that requests none, or name a listener in console.listener.name.",
        ),
        Authentication::Sasl { allow_without_tls: false, .. } if !origin::is_loopback(address) && !peer.is_tls => Err(
            "Passwords must not cross the network unencrypted. Set listener.name.console.ssl.keystore.location and use https, or use an SSH tunnel.",
        ),
        // A foreign name that resolves to this broker would let its owner's scripts read the pages.
        _ if matches!(&host, Host::Name(name) if !options.hosts.contains(name)) => {
            Err("The console does not know this host name. Add it to console.allowed.hosts.")
        }
        _ if request.method.is_safe() => {
            let is_foreign = matches!(header("sec-fetch-site"), Some("cross-site" | "same-site"));
            let is_link = header("sec-fetch-dest") == Some("document");
            if is_foreign && !is_link { Err("Other sites may only link to the console.") } else { Ok(()) }
        }
        _ => {
            let origin = header(ORIGIN.as_str()).and_then(|origin| origin.split_once("://")).map(|(_, rest)| rest);
            let own = [header(HOST.as_str()), header("x-forwarded-host")];
            let is_own = origin.is_some_and(|origin| own.iter().flatten().any(|own| own.eq_ignore_ascii_case(origin)));
            is_own.then_some(()).ok_or(
                "Changes must come from the console's own pages: Origin differs from Host. A proxy must keep Host or set X-Forwarded-Host.",
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn allows(authentication: &Authentication, peer: (&str, bool), method: &str, headers: &[(&str, &str)]) -> bool {
        let (authentication, hosts) = (authentication.clone(), vec!["kafka.test".to_owned()]);
        let options = Options { node_id: 1, path: "/console".to_owned(), read_only: false, hosts, authentication };
        let request = headers.iter().fold(Request::builder().method(method), |request, (k, v)| request.header(*k, *v));
        let (ip, is_tls) = peer;
        let peer = Peer::new((ip.parse::<std::net::IpAddr>().unwrap(), 1).into(), is_tls);
        check(&options, &request.body(()).unwrap().into_parts().0, &peer).is_ok()
    }

    const LOCAL: (&str, bool) = ("127.0.0.1", false);
    const HOME: (&str, &str) = ("host", "localhost:9644");

    #[test]
    fn an_open_cluster_serves_only_loopback() {
        let open = Authentication::Loopback;
        assert!(allows(&open, LOCAL, "GET", &[HOME]));
        assert!(allows(&open, ("::ffff:127.0.0.1", false), "GET", &[("host", "[::1]:9644")]));
        assert!(!allows(&open, ("192.0.2.1", true), "GET", &[HOME]));
        assert!(!allows(&open, LOCAL, "GET", &[HOME, ("x-forwarded-for", "192.0.2.1")]));
        assert!(!allows(&open, LOCAL, "GET", &[("host", "kafka.test")]));
        assert!(!allows(&open, LOCAL, "GET", &[]));
        assert!(!allows(&Authentication::Unavailable, LOCAL, "GET", &[HOME]));
    }

    #[test]
    fn remote_users_need_tls_and_a_known_host() {
        let sasl = |allow_without_tls| Authentication::Sasl { mechanisms: Vec::new(), allow_without_tls };
        let known = [("host", "Kafka.test:9644")];
        assert!(allows(&sasl(false), ("192.0.2.1", true), "GET", &known));
        assert!(!allows(&sasl(false), ("192.0.2.1", false), "GET", &known));
        assert!(allows(&sasl(true), ("192.0.2.1", false), "GET", &known));
        assert!(!allows(&sasl(true), ("192.0.2.1", true), "GET", &[("host", "other.test")]));
    }

    #[test]
    fn other_origins_may_only_link() {
        let open = Authentication::Loopback;
        assert!(allows(&open, LOCAL, "POST", &[HOME, ("origin", "http://localhost:9644")]));
        assert!(!allows(&open, LOCAL, "POST", &[HOME]));
        for origin in ["null", "http://localhost:9645", "http://other.test"] {
            assert!(!allows(&open, LOCAL, "POST", &[HOME, ("origin", origin)]), "{origin}");
        }
        let foreign = |destination| [HOME, ("sec-fetch-site", "cross-site"), ("sec-fetch-dest", destination)];
        assert!(allows(&open, LOCAL, "GET", &foreign("document")));
        assert!(!allows(&open, LOCAL, "GET", &foreign("image")));
    }
}
