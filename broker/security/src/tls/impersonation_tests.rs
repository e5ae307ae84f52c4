//! Attempts to impersonate another principal with a certificate.

use std::sync::Arc;

use rcgen::string::BmpString;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer, KeyPair,
    date_time_ymd,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use super::cipher_suites::provider;
use super::tests::{load, made};
use super::truststore::Trust;
use super::verifier::ClientVerifier;

fn named(name: impl Into<DnValue>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// A self-signed certificate for the truststore, and an issuer that signs with its key.
fn client(name: &str, is_ca: IsCa) -> (Certificate, Issuer<'static, KeyPair>) {
    let (mut params, key) = (named(name), KeyPair::generate().unwrap());
    params.is_ca = is_ca;
    (params.self_signed(&key).unwrap(), Issuer::new(params, key))
}

/// Whether a truststore with `trusted` accepts the client certificate.
fn accepts(trusted: &[&CertificateDer<'static>], shown: &CertificateDer<'static>) -> bool {
    let provider = Arc::new(provider(&[]).unwrap());
    let trusted = trusted.iter().map(|certificate| (*certificate).clone()).collect();
    let trust = Trust::new(trusted, provider.signature_verification_algorithms).unwrap();
    let verifier = ClientVerifier::new(trust, true, provider).unwrap();
    assert!(!verifier.root_hint_subjects().is_empty(), "clients choose their certificate by these");
    verifier.verify_client_cert(shown, &[], UnixTime::now()).is_ok()
}

#[test]
fn a_trusted_client_vouches_for_nobody() {
    let (authority, _) = client("authority", IsCa::Ca(BasicConstraints::Unconstrained));
    for is_ca in [IsCa::NoCa, IsCa::ExplicitNoCa] {
        let (alice, issuer) = client("alice", is_ca);
        let forged = named("admin").signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
        for trusted in [&[alice.der()][..], &[alice.der(), authority.der()]] {
            assert!(accepts(trusted, alice.der()));
            assert!(!accepts(trusted, forged.der()), "alice is admin");
        }
    }
}

/// The UTF-16 encoding of these two characters is the bytes of `root`.
#[test]
fn two_letters_are_not_root() {
    let made = made();
    let pem = made.file("broker.pem", 0o600, made.pem());
    let context = load(&[("ssl.keystore.location", &pem)]).unwrap();
    let name = |value: DnValue| {
        let certificate = named(value).self_signed(&KeyPair::generate().unwrap()).unwrap();
        context.principal(Some(&[certificate.der().clone()])).unwrap().name().to_owned()
    };
    let disguised = BmpString::try_from("\u{726f}\u{6f74}").unwrap();
    assert_eq!(name(DnValue::BmpString(disguised)), "CN=#1e04726f6f74");
    assert_eq!(name(DnValue::Utf8String("root".to_owned())), "CN=root");
}

#[test]
fn who_resumes_a_session_is_let_in_as_long_as_the_certificate_is_good() {
    let made = made();
    let pem = made.file("broker.pem", 0o600, made.pem());
    let context = load(&[("ssl.keystore.location", &pem)]).unwrap();
    let mut params = named("late");
    (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    let late = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let refused = context.principal(Some(&[late.der().clone()])).unwrap_err();
    assert!(refused.to_string().contains("CN=late is not valid now"), "{refused}");
}

#[test]
fn a_key_behind_no_password_is_for_the_broker_alone() {
    let made = made();
    let [open, closed] = [0o644, 0o600].map(|mode| made.file(&format!("{mode}.p12"), mode, made.p12("")));
    assert!(load(&[("ssl.keystore.location", &open)]).unwrap_err().contains("chmod 600"));
    assert!(load(&[("ssl.keystore.location", &closed)]).is_ok());
}
