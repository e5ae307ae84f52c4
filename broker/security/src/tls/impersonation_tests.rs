//! Attempts to impersonate another principal with a certificate.

use std::sync::Arc;

use rcgen::string::BmpString;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use super::cipher_suites::provider;
use super::tests::{fixture, load};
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
fn accepts(trusted: &[&CertificateDer<'static>], presented: &CertificateDer<'static>) -> bool {
    accepts_chain(trusted, presented, &[])
}

fn accepts_chain(trusted: &[&CertificateDer<'static>], presented: &CertificateDer, chain: &[CertificateDer]) -> bool {
    let provider = Arc::new(provider(&[]).unwrap());
    let trusted = trusted.iter().map(|certificate| (*certificate).clone()).collect();
    let trust = Trust::new(trusted, provider.signature_verification_algorithms).unwrap();
    let verifier = ClientVerifier::new(trust, true, provider).unwrap();
    assert!(!verifier.root_hint_subjects().is_empty(), "clients choose their certificate by these");
    verifier.verify_client_cert(presented, chain, UnixTime::now()).is_ok()
}

#[test]
fn trusted_client_certificate_is_not_a_ca() {
    let (ca, _) = client("ca", IsCa::Ca(BasicConstraints::Unconstrained));
    for is_ca in [IsCa::NoCa, IsCa::ExplicitNoCa] {
        let (alice, issuer) = client("alice", is_ca);
        let forged = named("admin").signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
        for trusted in [&[alice.der()][..], &[alice.der(), ca.der()]] {
            assert!(accepts(trusted, alice.der()));
            assert!(!accepts(trusted, forged.der()), "alice is admin");
        }
    }
}

#[test]
fn an_intermediate_ca_needs_the_usage_to_sign_certificates() {
    let (root, root_issuer) = client("root", IsCa::Ca(BasicConstraints::Unconstrained));
    for (usages, is_accepted) in [
        (vec![], true),
        (vec![KeyUsagePurpose::KeyCertSign], true),
        (vec![KeyUsagePurpose::DigitalSignature], false),
        (vec![KeyUsagePurpose::CrlSign], false),
    ] {
        let (mut params, key) = (named("intermediate"), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = usages.clone();
        let chain = [params.signed_by(&key, &root_issuer).unwrap().der().clone()];

        let leaf = named("admin").signed_by(&KeyPair::generate().unwrap(), &Issuer::new(params, key)).unwrap();
        assert_eq!(accepts_chain(&[root.der()], leaf.der(), &chain), is_accepted, "{usages:?}");
    }
}

/// The UTF-16 encoding of these two characters is the bytes of `root`.
#[test]
fn bmp_string_cannot_impersonate_root() {
    let fixture = fixture();
    let pem = fixture.file("broker.pem", 0o600, fixture.pem());
    let context = load(&[("ssl.keystore.location", &pem)]).unwrap();
    let name = |value: DnValue| {
        let certificate = named(value).self_signed(&KeyPair::generate().unwrap()).unwrap();
        context.principal(Some(&[certificate.der().clone()])).unwrap().name().to_owned()
    };
    let disguised = BmpString::try_from("\u{726f}\u{6f74}").unwrap();
    assert_eq!(name(DnValue::BmpString(disguised)), "CN=\u{726f}\u{6f74}");
    assert_eq!(name(DnValue::Utf8String("root".to_owned())), "CN=root");
}

#[test]
fn resumed_session_with_an_expired_certificate_is_rejected() {
    let fixture = fixture();
    let pem = fixture.file("broker.pem", 0o600, fixture.pem());
    let context = load(&[("ssl.keystore.location", &pem)]).unwrap();
    let mut params = named("late");
    (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    let late = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let refused = context.principal(Some(&[late.der().clone()])).unwrap_err();
    assert!(refused.to_string().contains("CN=late is not valid now"), "{refused}");
}
