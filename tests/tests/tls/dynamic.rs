//! Dynamic TLS settings keep clients out across a restart, and on the broker's HTTP ports.

use std::fs;
use std::net::TcpStream;

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, free_port, proc, require};
use millrace_tests::raw::Conn;

use super::clients::Client;
use super::{TIMEOUT, secured};
use crate::dynamic_settings::alter;

#[test]
fn a_restart_never_returns_to_the_static_truststore() -> Result<()> {
    let (spec, [.., port], old) = secured();
    require::millrace(spec.peer);
    let spec = spec.expect_log("failed to reload certificates");
    let new = Authority::new(&spec.dir.path().join("new"), "new");
    let certificates = [old.issue("duke"), new.issue("duke")];
    let keystore = new.issue("broker");
    let admitted = || {
        let client = |certificate| Client { port, ca_file: &new.file, certificate: Some(certificate), user: None };
        certificates.each_ref().map(|certificate| client(certificate).write("t", "hello").is_ok())
    };

    let broker = Broker::start(&spec)?;
    let admin = &mut Conn::open(broker.port())?;
    assert_eq!(alter(admin, "listener.name.required.ssl.keystore.location", Some(&keystore))?, 0);
    assert_eq!(alter(admin, "listener.name.required.ssl.truststore.location", Some(&new.file))?, 0);
    broker.stop()?;

    // Without one of the static certificate's names, only a restart can load it.
    new.issue_for("broker", &["localhost"]);
    let broker = Broker::start(&spec)?;
    assert_eq!(admitted(), [false, true]);
    broker.stop()?;

    fs::remove_file(&keystore)?;
    let mut broker = Broker::spawn(&spec)?;
    assert!(!broker.wait_exit(TIMEOUT)?.success());
    assert!(broker.log_text().contains("its dynamic settings are unusable"), "{}", broker.log_text());
    Ok(())
}

#[test]
fn a_new_truststore_applies_while_the_certificate_is_refused() -> Result<()> {
    let (spec, [.., port], old) = secured();
    require::millrace(spec.peer);
    let spec = spec.expect_log("failed to reload certificates");
    let new = Authority::new(&spec.dir.path().join("new"), "new");
    let certificates = [old.issue("duke"), new.issue("duke")];
    let admitted = || {
        let client = |certificate| Client { port, ca_file: &old.file, certificate: Some(certificate), user: None };
        certificates.each_ref().map(|certificate| client(certificate).write("t", "hello").is_ok())
    };
    let broker = Broker::start(&spec)?;

    // The renewed certificate lacks a name.
    old.issue_for("broker", &["localhost"]);
    broker.wait_for_log("failed to reload certificates")?;

    let admin = &mut Conn::open(broker.port())?;
    assert_eq!(alter(admin, "listener.name.required.ssl.truststore.location", Some(&new.file))?, 0);
    proc::wait_for("the new truststore", TIMEOUT, || Ok((admitted() == [false, true]).then_some(())))?;
    broker.stop().map(drop)
}

#[test]
fn a_change_is_compared_with_the_certificate_in_use() -> Result<()> {
    const INVALID_REQUEST: i16 = 42;
    let (spec, _, authority) = secured();
    require::millrace(spec.peer);
    let spec = spec.set("ssl.enabled.protocols", "TLSv1.2").expect_log("failed to reload certificates");
    let renewed = spec.dir.path().join("renewed.pem").display().to_string();
    fs::copy(authority.issue("broker"), &renewed)?;
    let stranger = authority.issue("stranger");

    let broker = Broker::start(&spec)?;
    fs::remove_file(spec.setting("ssl.keystore.location").unwrap())?;
    broker.wait_for_log("failed to reload certificates")?;

    let admin = &mut Conn::open(broker.port())?;
    for (key, value, code) in [
        ("keystore.location", stranger.as_str(), INVALID_REQUEST),
        ("cipher.suites", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", INVALID_REQUEST),
        ("cipher.suites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", 0),
        ("keystore.location", &renewed, 0),
    ] {
        assert_eq!(alter(admin, &format!("listener.name.none.ssl.{key}"), Some(value))?, code, "{key}={value}");
    }
    broker.stop().map(drop)
}

#[test]
fn anonymous_http_ports_close_when_a_listener_begins_to_request_certificates() -> Result<()> {
    let (spec, ..) = secured();
    require::millrace(spec.peer);
    let ports = [free_port()?, free_port()?];
    let spec = spec
        .set("listener.name.requested.ssl.client.auth", "none")
        .set("listener.name.required.ssl.client.auth", "none")
        .set("aws.listeners", &format!("127.0.0.1:{}", ports[0]))
        .set("schema.registry.listeners", &format!("127.0.0.1:{}", ports[1]))
        .expect_log("closed until a restart");
    let open = || ports.map(|port| TcpStream::connect(("127.0.0.1", port)).is_ok());

    let broker = Broker::start(&spec)?;
    assert_eq!(open(), [true; 2]);
    assert_eq!(alter(&mut Conn::open(broker.port())?, "listener.name.required.ssl.client.auth", Some("required"))?, 0);
    proc::wait_for("closed ports", TIMEOUT, || Ok((open() == [false; 2]).then_some(())))?;
    broker.wait_for_log("service=\"console\"")?;
    broker.stop().map(drop)
}

#[test]
fn the_inter_broker_listener_refuses_a_change_that_other_nodes_would_reject() -> Result<()> {
    const INVALID_REQUEST: i16 = 42;
    let (spec, _, old) = secured();
    require::millrace(spec.peer);
    let spec = spec.set("inter.broker.listener.name", "REQUIRED");
    let new = Authority::new(&spec.dir.path().join("new"), "new");
    let keystore = new.issue("broker");
    let both = spec.dir.path().join("both.pem").display().to_string();
    fs::write(&both, fs::read_to_string(&old.file)? + &fs::read_to_string(&new.file)?)?;

    let broker = Broker::start(&spec)?;
    let admin = &mut Conn::open(broker.port())?;
    for (store, file, code) in [
        ("keystore", &keystore, INVALID_REQUEST),
        ("truststore", &new.file, INVALID_REQUEST),
        ("truststore", &both, 0),
        ("keystore", &keystore, 0),
        ("truststore", &new.file, 0),
    ] {
        let key = format!("listener.name.required.ssl.{store}.location");
        assert_eq!(alter(admin, &key, Some(file.as_str()))?, code, "{store} {file}");
    }
    broker.stop().map(drop)
}

#[test]
fn a_ca_that_is_removed_from_the_file_is_distrusted_although_it_issued_the_nodes_certificate() -> Result<()> {
    for has_refused_renewal in [false, true] {
        let (spec, [.., port], old) = secured();
        require::millrace(spec.peer);
        let new = Authority::new(&spec.dir.path().join("new"), "new");
        let trusted = spec.dir.path().join("trusted.pem").display().to_string();
        fs::write(&trusted, fs::read_to_string(&old.file)? + &fs::read_to_string(&new.file)?)?;
        let spec = spec.set("inter.broker.listener.name", "REQUIRED").set("ssl.truststore.location", &trusted);
        let spec = spec.expect_log("failed to reload certificates").expect_log("truststore that rejects this node");

        let certificates = [old.issue("duke"), new.issue("duke")];
        let admitted = || {
            let client = |certificate| Client { port, ca_file: &old.file, certificate: Some(certificate), user: None };
            certificates.each_ref().map(|certificate| client(certificate).write("t", "hello").is_ok())
        };
        let broker = Broker::start(&spec)?;
        assert_eq!(admitted(), [true, true]);

        if has_refused_renewal {
            old.issue_for("broker", &["localhost"]);
            broker.wait_for_log("failed to reload certificates")?;
        }
        fs::copy(&new.file, &trusted)?;
        proc::wait_for("the new truststore", TIMEOUT, || Ok((admitted() == [false, true]).then_some(())))?;
        broker.wait_for_log("ssl.truststore.location: it rejects this node's own certificate")?;
        broker.stop()?;
    }
    Ok(())
}
