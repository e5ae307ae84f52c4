//! Key stores and trust stores as keytool makes them.

use std::path::Path;

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::harness::Broker;

use super::clients::Client;
use super::secured;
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
