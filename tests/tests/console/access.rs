//! Who reaches the console, over plain HTTP.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Peer, Spec, console_get, free_port, http_exchange, http_get, proc, require};
use millrace_tests::raw::Conn;
use serde_json::json;

use crate::aws::fixture::Aws;
use crate::aws::kinesis::with_keys;

const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const HANDLER: &str =
    "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

/// Moves the test to its own network namespace, and gives that an address which is not a loopback address.
fn remote_address() -> Result<IpAddr> {
    require::loopback_only();
    let address = Ipv4Addr::new(192, 0, 2, 1);
    ensure!(Command::new("ip").args(["addr", "add", &format!("{address}/32"), "dev", "lo"]).status()?.success());
    Ok(address.into())
}

/// Waits until the console serves.
fn first_response(port: u16, page: &str) -> Result<(u16, String)> {
    let serves = || Ok(Some(console_get(port, page)?).filter(|(status, _)| *status != 503));
    proc::wait_for("the console", Duration::from_secs(60), serves)
}

/// `http.listeners` has every interface. Also returns its port.
fn start(spec: Spec) -> Result<(Broker, u16)> {
    let port = free_port()?;
    let broker = Broker::start(&spec.set("http.listeners", &format!("0.0.0.0:{port}")))?;
    first_response(port, "topics")?;
    Ok((broker, port))
}

/// Beside the plaintext listener, `USERS` has `protocol`, a certificate, and the PLAIN user `ann`.
fn with_users(protocol: &str) -> Result<Spec> {
    let spec = Spec::new(Peer::Millrace)?;
    let authority = Authority::new(spec.dir.path(), "ca");
    let listeners = format!("PLAINTEXT://{},USERS://localhost:{}", spec.addr(), free_port()?);
    let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="secret";"#;
    let spec = spec
        .set("listeners", &listeners)
        .set("listener.security.protocol.map", &format!("PLAINTEXT:PLAINTEXT,USERS:{protocol}"))
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.users.plain.sasl.jaas.config", jaas);
    Ok(match protocol {
        "SASL_SSL" => spec
            .set("ssl.keystore.location", &authority.issue("broker"))
            .set("ssl.truststore.location", &authority.file),
        _ => spec,
    })
}

/// Returns the session's cookie, or `None` if the console refuses.
fn sign_in(address: SocketAddr, form: &str) -> Result<Option<String>> {
    let headers = "origin: http://localhost\r\n";
    let (status, head, page) = http_exchange(address, "POST /console/sign-in HTTP/1.1", headers, form)?;
    if status == 403 {
        return Ok(None);
    }
    let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
    Ok(Some(cookie.with_context(|| format!("{head}\n{page}"))?.to_owned()))
}

#[test]
fn a_public_metrics_listener_of_an_open_node_serves_no_console() -> Result<()> {
    let remote = remote_address()?;
    let (broker, port) = start(Spec::new(Peer::Millrace)?)?;
    let status = |ip, line, headers| http_exchange(SocketAddr::new(ip, port), line, headers, "").map(|got| got.0);
    let topics = "GET /console/topics HTTP/1.1";
    assert_eq!(status(LOCAL, topics, "")?, 200);
    assert_eq!((status(remote, "GET /metrics HTTP/1.0", "")?, status(remote, topics, "")?), (200, 403));
    for header in ["via: 1.1 proxy\r\n", "x-forwarded-proto: http\r\n", "x-forwarded-for: 192.0.2.1\r\n"] {
        assert_eq!(status(LOCAL, topics, header)?, 403, "{header}");
    }
    assert_eq!(http_get(port, "/console/topics", "*/*")?.0, 403, "what nginx sends by default");
    broker.kill9()
}

/// The container image sets `allow.sasl.without.tls`, whatever the listeners are.
#[test]
fn remote_passwords_need_tls_unless_the_listener_has_none() -> Result<()> {
    let remote = remote_address()?;
    for (protocol, is_allowed) in [("SASL_SSL", false), ("SASL_PLAINTEXT", true)] {
        let (broker, port) = start(with_users(protocol)?.set("allow.sasl.without.tls", "true"))?;
        let signs_in = |ip| sign_in(SocketAddr::new(ip, port), "user=ann&password=secret").map(|got| got.is_some());
        assert_eq!((signs_in(LOCAL)?, signs_in(remote)?), (true, is_allowed), "{protocol}");
        broker.kill9()?;
    }
    Ok(())
}

#[test]
fn a_password_replaces_a_client_certificate_only_if_the_listener_is_named() -> Result<()> {
    for is_named in [false, true] {
        let spec = with_users("SASL_SSL")?.set("listener.name.users.ssl.client.auth", "required");
        let (broker, port) = start(if is_named { spec.set("console.listener.name", "USERS") } else { spec })?;
        assert_eq!(sign_in(SocketAddr::new(LOCAL, port), "user=ann&password=secret")?.is_some(), is_named);
        broker.kill9()?;
    }
    Ok(())
}

#[test]
fn a_bearer_token_acts_as_its_subject() -> Result<()> {
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";
    let spec = with_users("SASL_PLAINTEXT")?
        .set("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER")
        .set("listener.name.users.oauthbearer.sasl.jaas.config", module)
        .set("listener.name.users.oauthbearer.sasl.server.callback.handler.class", HANDLER)
        .set("authorizer.class.name", super::AUTHORIZER)
        .set("super.users", "User:ANONYMOUS;User:alice")
        .expect_log("unsecured");
    let (broker, port) = start(spec)?;
    Conn::open(broker.port())?.create_and_wait("orders", 1, &[])?;
    let address = SocketAddr::new(LOCAL, port);
    // Unsigned, for alice, until 2100.
    let token = "token=eyJhbGciOiJub25lIn0.eyJzdWIiOiAiYWxpY2UiLCAiaWF0IjogMTAwMDAwMDAwMCwgImV4cCI6IDQxMDI0NDQ4MDB9.";
    for (form, expected) in [(token, 200), ("user=ann&password=secret", 403)] {
        let cookie = format!("cookie: {}\r\n", sign_in(address, form)?.context("refused")?);
        assert_eq!(http_exchange(address, "GET /console/records?name=orders HTTP/1.1", &cookie, "")?.0, expected);
    }
    assert_eq!(sign_in(address, "token=garbage")?, None);

    // All tokens of a subject share its 16 sessions.
    let oldest = format!("cookie: {}\r\n", sign_in(address, token)?.context("refused")?);
    for issued in 1_000_000_001..=1_000_000_016 {
        let claims = URL_SAFE_NO_PAD.encode(format!(r#"{{"sub":"alice","iat":{issued},"exp":4102444800}}"#));
        sign_in(address, &format!("token=eyJhbGciOiJub25lIn0.{claims}."))?.context("refused")?;
    }
    assert_eq!(http_exchange(address, "GET /console/topics HTTP/1.1", &oldest, "")?.0, 303);
    broker.kill9()
}

/// As in a rolling restart that enables client certificates: node 2 requires them, and node 1 does not yet.
#[test]
fn anonymous_users_never_get_the_brokers_certificate() -> Result<()> {
    let mut aws = Aws::start(2, |plan, _| Ok(plan))?;
    let authority = Authority::new(aws.dir.path(), "ca");
    let certificate = authority.issue("broker");
    for id in aws.cluster.ids() {
        let spec = aws.cluster.spec_mut(id)?;
        let listeners = format!("{},USERS://localhost:{}", spec.setting("listeners").unwrap(), free_port()?);
        *spec = spec
            .clone()
            .set("listeners", &listeners)
            .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SSL")
            .set("ssl.keystore.location", &certificate)
            .set("ssl.truststore.location", &authority.file)
            .set("ssl.client.auth", if id == 1 { "none" } else { "required" })
            .set("console.listener.name", "USERS");
        aws.cluster.restart(id)?;
    }
    let port = aws.ports[0].1;
    proc::wait_for("broker 2 to refuse the console", Duration::from_secs(60), || {
        Ok(console_get(port, "health")?.1.contains("CertificateRequired").then_some(()))
    })
}

/// Kafka clients cannot read video, so the console must not be a way around the access keys.
#[test]
fn anonymous_users_get_no_video_that_needs_an_access_key() -> Result<()> {
    let aws = Aws::start(1, |plan, dir| with_keys(plan, dir, json!([])))?;
    let (status, page) = first_response(aws.ports[0].1, "video-clip?name=door")?;
    assert!(status == 409 && page.contains("Video needs an access key"), "{status} {page}");
    Ok(())
}
