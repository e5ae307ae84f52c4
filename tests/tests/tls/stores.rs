//! Key stores and trust stores as keytool makes them.

use std::fs;
use std::path::Path;

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, proc, require};

use super::clients::Client;
use super::{CLIENT_AUTH, TIMEOUT, secured};
use crate::files::tool;

const PASSWORD: &str = "secret-1";

fn path(dir: &Path, name: &str) -> String {
    dir.join(name).display().to_string()
}

#[test]
fn ec_keys_of_keytool_serve_clients() -> Result<()> {
    for (curve, format) in [("secp256r1", "PKCS12"), ("secp384r1", "JKS")] {
        let (spec, [port, ..], _) = secured();
        let dir = spec.dir.path().to_owned();
        let store = format!("-keystore keys -storetype {format} -storepass {PASSWORD}");
        let key = format!("-keyalg EC -groupname {curve} -keypass {PASSWORD} -dname CN=broker -ext san=dns:localhost");
        tool(&dir, &format!("keytool -genkeypair {store} {key}"))?;
        tool(&dir, &format!("keytool -exportcert {store} -rfc -file own.pem"))?;

        let spec = spec.set("ssl.keystore.location", &path(&dir, "keys")).set("ssl.keystore.password", PASSWORD);
        let broker = Broker::start(&spec.set("ssl.keystore.type", format))?;
        Client { port, ca_file: &path(&dir, "own.pem"), certificate: None, user: None }.write("t", "hello").unwrap();
        broker.stop()?;
    }
    Ok(())
}

#[test]
fn a_trust_store_with_a_key_does_not_trust_the_ca_of_that_key() -> Result<()> {
    let (spec, [.., port], clients) = secured();
    let dir = spec.dir.path().join("corporate");
    let corporate = Authority::new(&dir, "corporate");
    let chain = format!("-in {} -certfile {}", corporate.issue("broker"), corporate.file);
    tool(&dir, &format!("openssl pkcs12 -export {chain} -name broker -out both.p12 -passout pass:{PASSWORD}"))?;
    let trusted = &clients.file;
    tool(&dir, &format!("keytool -importcert -noprompt -keystore both.p12 -storepass {PASSWORD} -file {trusted}"))?;

    let mut spec = spec;
    for store in ["keystore", "truststore"] {
        spec = spec
            .set(&format!("ssl.{store}.type"), "PKCS12")
            .set(&format!("ssl.{store}.location"), &path(&dir, "both.p12"))
            .set(&format!("ssl.{store}.password"), PASSWORD);
    }
    let broker = Broker::start(&spec)?;

    let certificates = [clients.issue("alice"), corporate.issue("broker-2")];
    let admitted = certificates.each_ref().map(|certificate| {
        Client { port, ca_file: &corporate.file, certificate: Some(certificate), user: None }.write("t", "v").is_ok()
    });
    assert_eq!(admitted, [true, false]);
    broker.stop().map(drop)
}

/// One listener for each format, so that they wait together.
#[test]
fn a_trust_store_without_its_only_ca_admits_nobody() -> Result<()> {
    let (spec, ports, authority) = secured();
    require::millrace(spec.peer);
    let dir = spec.dir.path().to_owned();
    let mut spec = spec.expect_log("failed to reload certificates").expect_log("applied an empty truststore");

    for (listener, format) in CLIENT_AUTH.into_iter().zip(["PEM", "JKS", "PKCS12"]) {
        let mut settings = vec![("client.auth", "required"), ("truststore.type", format)];
        if format == "PEM" {
            fs::copy(&authority.file, dir.join(format))?;
        } else {
            let store = format!("-keystore {format} -storetype {format} -storepass {PASSWORD}");
            tool(&dir, &format!("keytool -importcert -noprompt -alias ca {store} -file {}", authority.file))?;
            settings.push(("truststore.password", PASSWORD));
        }

        let location = path(&dir, format);
        for (key, value) in settings.into_iter().chain([("truststore.location", &*location)]) {
            spec = spec.set(&format!("listener.name.{listener}.ssl.{key}"), value);
        }
    }

    let certificate = authority.issue("alice");
    let client = |port| Client { port, ca_file: &authority.file, certificate: Some(&certificate), user: None };
    let admitted = || ports.map(|port| client(port).write("t", "v").is_ok());
    let broker = Broker::start(&spec)?;
    assert_eq!(admitted(), [true; 3]);

    tool(&dir, "sed -i s/^/#/ PEM")?;
    for format in ["JKS", "PKCS12"] {
        tool(&dir, &format!("keytool -delete -alias ca -keystore {format} -storepass {PASSWORD}"))?;
    }
    proc::wait_for("the empty trust stores", TIMEOUT, || Ok((admitted() == [false; 3]).then_some(())))?;

    fs::copy(&authority.file, dir.join("PEM"))?;
    proc::wait_for("the CA's return", TIMEOUT, || Ok((admitted() == [true, false, false]).then_some(())))?;
    broker.stop().map(drop)
}
