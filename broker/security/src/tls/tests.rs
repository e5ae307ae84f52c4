//! Keystore formats, configuration errors and distinguished names.

use std::os::unix::fs::PermissionsExt;

use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use pkcs8::{LineEnding, PrivateKeyInfoRef};
use rcgen::{BasicConstraints, CertificateParams, DnType, DnValue, IsCa, Issuer, KeyPair};

use super::*;
use crate::Principal;

pub struct Fixture {
    dir: tempfile::TempDir,
    ca: String,
    pub cert: rcgen::Certificate,
    key: KeyPair,
}

/// A CA, and a certificate for `duke` signed by it.
pub fn fixture() -> Fixture {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "test CA");
    let ca_key = KeyPair::generate().unwrap();
    let ca = params.self_signed(&ca_key).unwrap().pem();
    let issuer = Issuer::new(params, ca_key);
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "duke");
    let key = KeyPair::generate().unwrap();
    let cert = params.signed_by(&key, &issuer).unwrap();
    Fixture { dir: tempfile::tempdir().unwrap(), ca, cert, key }
}

pub fn load(settings: &[(&str, &str)]) -> Result<TlsContext, String> {
    let find = |key: &str| settings.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned());
    TlsContext::load(&TlsSettings::read(&find)).map_err(|error| error.to_string())
}

impl Fixture {
    pub fn file(&self, name: &str, mode: u32, content: impl AsRef<[u8]>) -> String {
        let path = self.dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        path.to_str().unwrap().to_owned()
    }

    pub fn pem(&self) -> String {
        self.cert.pem() + &self.key.serialize_pem()
    }

    fn encrypted_key(&self) -> String {
        let der = self.key.serialize_der();
        let info = PrivateKeyInfoRef::try_from(der.as_slice()).unwrap();
        let secret = info.encrypt("open").unwrap();
        secret.to_pem("ENCRYPTED PRIVATE KEY", LineEnding::LF).unwrap().to_string()
    }

    pub fn p12(&self, password: &str) -> Vec<u8> {
        let key = PrivateKey::from_der(&self.key.serialize_der()).unwrap();
        let cert = Certificate::from_der(self.cert.der()).unwrap();
        let mut store = KeyStore::new();
        store.add_entry("broker", KeyStoreEntry::PrivateKeyChain(PrivateKeyChain::new("1", key, [cert])));
        store.writer(password).write().unwrap()
    }
}

#[test]
fn keys_come_from_files_and_settings() {
    let fixture = fixture();
    let pem = fixture.file("broker.pem", 0o644, format!("\u{feff}{}", fixture.pem().replace('\n', "\r")));
    let encrypted = fixture.file("encrypted.pem", 0o644, fixture.cert.pem() + &fixture.encrypted_key());
    let p12 = fixture.file("broker.jks", 0o644, fixture.p12("open"));
    let ca = fixture.file("ca.pem", 0o644, &fixture.ca);
    let (chain, key) = (fixture.cert.pem(), fixture.key.serialize_pem());
    let one_line = fixture.encrypted_key().replace('\n', " ");
    for settings in [
        &[("ssl.keystore.location", pem.as_str())][..],
        &[("ssl.keystore.location", &encrypted), ("ssl.key.password", "open")],
        &[("ssl.keystore.location", &p12), ("ssl.keystore.password", "open")],
        &[("ssl.keystore.location", &pem), ("ssl.enabled.protocols", "TLSv1.2,TLSv1.1,TLSv1")],
        &[("ssl.keystore.key", &key), ("ssl.keystore.certificate.chain", &chain)],
        &[("ssl.keystore.key", &one_line), ("ssl.keystore.certificate.chain", &chain), ("ssl.key.password", "open")],
        &[("ssl.keystore.location", &pem), ("ssl.truststore.location", &ca), ("ssl.client.auth", "required")],
        &[("ssl.keystore.location", &pem), ("ssl.truststore.certificates", &fixture.ca)],
    ] {
        let context = load(settings).unwrap();
        assert_eq!(context.subject(), "CN=duke");
        assert_eq!(context.client().is_some(), settings.iter().any(|(key, _)| key.starts_with("ssl.truststore")));
    }
}

#[test]
fn clients_need_no_certificate() {
    let fixture = fixture();
    let (ca, p12) = (fixture.file("ca.pem", 0o644, &fixture.ca), fixture.file("duke.p12", 0o600, fixture.p12("open")));
    let client = |settings: &[(&str, &str)]| {
        let find = |key: &str| settings.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned());
        client_config(&TlsSettings::read(&find)).map_err(|error| error.to_string())
    };
    let trust = ("ssl.truststore.location", ca.as_str());
    assert!(!client(&[trust]).unwrap().client_auth_cert_resolver.has_certs());
    let own = ("ssl.keystore.location", p12.as_str());
    assert!(client(&[trust, own, ("ssl.keystore.password", "open")]).unwrap().client_auth_cert_resolver.has_certs());
    assert!(client(&[trust, own]).unwrap_err().contains("ssl.keystore.password"));
}

#[test]
fn a_truststore_has_only_the_certificates_that_an_edit_has_left() {
    let fixture = fixture();
    let ca = &fixture.ca;
    let commented = |prefix: &str| String::from_iter(ca.lines().map(|line| format!("{prefix}{line}\r\n")));

    // `None` is a malformed file.
    for (content, expected) in [
        (Vec::new(), Some(0)),
        (commented("# ").into(), Some(0)),
        ((commented(" #") + ca).into(), Some(1)),
        ("Bag Attributes\n\tfriendlyName: Müller\nsubject=CN = test CA\n".into(), Some(0)),
        (ca[..ca.len() / 2].into(), None),
        (fixture.p12("")[..100].into(), None),
        (vec![0; 100], None),
    ] {
        let path = fixture.file("ca.pem", 0o600, &content);
        let settings = TlsSettings::read(&|key| (key == "ssl.truststore.location").then(|| path.clone()));
        let count = keystore::trusted(&settings).ok().map(|found| found.len());

        let found = keystore::is_truststore_empty(&settings).then_some(0).or(count);
        assert_eq!(found, expected, "{}", String::from_utf8_lossy(&content));
    }
}

#[test]
fn errors_name_setting_file_and_remedy() {
    let fixture = fixture();
    let pem = fixture.file("broker.pem", 0o600, fixture.pem());
    let jks = fixture.file("old.jks", 0o600, [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2]);
    let p12 = fixture.file("broker.p12", 0o600, fixture.p12("open"));
    let encrypted = fixture.file("encrypted.pem", 0o600, fixture.cert.pem() + &fixture.encrypted_key());
    let foreign =
        fixture.file("foreign.pem", 0o600, fixture.cert.pem() + &KeyPair::generate().unwrap().serialize_pem());
    let only_ca = fixture.file("ca.pem", 0o600, &fixture.ca);
    let missing = fixture.dir.path().join("missing").to_str().unwrap().to_owned();
    let location = |path| ("ssl.keystore.location", path);
    for (settings, parts) in [
        (&[][..], &["ssl.keystore.location", "not set"][..]),
        (&[location(missing.as_str())], &["ssl.keystore.location=", "missing", "cannot be read"]),
        (&[location(&jks)], &["old.jks", "keytool -importkeystore"]),
        (&[location(&p12)], &["ssl.keystore.password"]),
        (&[location(&p12), ("ssl.keystore.password", "wrong")], &["correct the password"]),
        (&[location(&encrypted)], &["set ssl.key.password"]),
        (&[location(&encrypted), ("ssl.key.password", "wrong")], &["ssl.key.password does not open"]),
        (&[location(&foreign)], &["does not belong"]),
        (&[location(&only_ca)], &["no private key"]),
        (&[location(&pem), ("ssl.keystore.key", "x")], &["keep one of them"]),
        (&[("ssl.keystore.key", "x")], &["ssl.keystore.certificate.chain"]),
        (&[location(&pem), ("ssl.client.auth", "requested")], &["ssl.truststore.location", "ssl.client.auth=none"]),
        (&[location(&pem), ("ssl.enabled.protocols", "TLSv1.1")], &["TLSv1.1", "TLSv1.3 and TLSv1.2"]),
        (&[location(&pem), ("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA")], &["TLS_AES_256_GCM_SHA384"]),
    ] {
        let message = load(settings).unwrap_err();
        assert!(parts.iter().all(|part| message.contains(part)) && !message.contains("wrong"), "{message}");
    }
}

#[test]
fn suites_have_javas_names() {
    let fixture = fixture();
    let pem = fixture.file("broker.pem", 0o600, fixture.pem());
    let suites = "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, TLS_AES_128_GCM_SHA256,TLS_CHACHA20_POLY1305_SHA256";
    let context = load(&[("ssl.keystore.location", &pem), ("ssl.cipher.suites", suites)]).unwrap();
    assert_eq!(context.server().crypto_provider().cipher_suites.len(), 3);
    let only_old = [("ssl.keystore.location", pem.as_str()), ("ssl.enabled.protocols", "TLSv1.2")];
    let message = load(&[&only_old[..], &[("ssl.cipher.suites", "TLS_AES_128_GCM_SHA256")]].concat()).unwrap_err();
    assert!(message.contains("ssl.enabled.protocols"), "{message}");
}

fn name_of(parts: Vec<(DnType, DnValue)>) -> Principal {
    let fixture = fixture();
    let pem = fixture.file("broker.pem", 0o600, fixture.pem());
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    for (kind, value) in parts {
        params.distinguished_name.push(kind, value);
    }
    let cert = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    load(&[("ssl.keystore.location", &pem)]).unwrap().principal(Some(&[cert.der().clone()])).unwrap()
}

/// The expected names are what Java 17 prints for the same certificates.
#[test]
fn names_are_written_as_java_does() {
    let utf8 = |text: &str| DnValue::Utf8String(text.to_owned());
    let ia5 = |text: &str| DnValue::Ia5String(text.try_into().unwrap());
    let other = |oid: &[u64]| DnType::CustomDnType(oid.to_vec());
    let name = name_of(vec![
        (DnType::CountryName, DnValue::PrintableString("DE".try_into().unwrap())),
        (DnType::StateOrProvinceName, utf8("Bayern")),
        (DnType::LocalityName, utf8("München")),
        (DnType::OrganizationName, utf8("Acme, Inc.")),
        (DnType::CommonName, utf8("duke")),
    ]);
    assert_eq!(name.to_string(), r"User:CN=duke,O=Acme\, Inc.,L=München,ST=Bayern,C=DE");
    let name = name_of(vec![
        (other(&[0, 9, 2342, 19200300, 100, 1, 25]), ia5("com")),
        (other(&[0, 9, 2342, 19200300, 100, 1, 1]), utf8("u1")),
        (other(&[2, 5, 4, 9]), utf8("Main 1")),
        (other(&[1, 2, 840, 113549, 1, 9, 1]), ia5("a@b.c")),
        (DnType::CommonName, utf8(" lead trail ")),
    ]);
    let expected = r"CN=\ lead trail\ ,1.2.840.113549.1.9.1=#16056140622e63,STREET=Main 1,UID=u1,DC=com";
    assert_eq!(name.name(), expected);
    let name = name_of(vec![
        (DnType::OrganizationName, utf8("x=y#z")),
        (DnType::OrganizationalUnitName, utf8("#hash")),
        (DnType::CommonName, utf8(r#"a"b<c>d;e\f"#)),
    ]);
    assert_eq!(name.name(), r#"CN=a\"b\<c\>d\;e\\f,OU=\#hash,O=x\=y\#z"#);
}

#[test]
fn clients_without_a_certificate_or_rule() {
    let fixture = fixture();
    let pem = fixture.file("broker.pem", 0o600, fixture.pem());
    let rules = ("ssl.principal.mapping.rules", "RULE:^CN=(d.*)$/$1/U");
    let context = load(&[("ssl.keystore.location", &pem), rules]).unwrap();
    assert_eq!(context.principal(None), Ok(Principal::anonymous()));
    assert_eq!(context.principal(Some(&[fixture.cert.der().clone()])), Ok(Principal::user("DUKE")));
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "other");
    let other = params.self_signed(&fixture.key).unwrap();
    assert!(context.principal(Some(&[other.der().clone()])).unwrap_err().to_string().contains("append DEFAULT"));
}

#[test]
fn debug_output_hides_secrets() {
    let settings = TlsSettings::read(&|key| key.contains("password").then(|| "hunter2".to_owned()));
    assert!(!format!("{settings:?}").contains("hunter2"));
}
