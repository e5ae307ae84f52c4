//! Parsing certificates, keys, distinguished names and mapping rules, from files or from clients, never panics.
//!
//! ```text
//! input kind:u8 │ bytes
//! ```
#![no_main]

mod seeds;

use std::path::PathBuf;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use millrace_security::tls::{TlsContext, TlsSettings};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

/// Input kinds.
const CLIENT: u8 = 0;
const TRUSTED_TEXT: u8 = 1;
const TRUSTED_FILE: u8 = 2;
const KEY_FILE: u8 = 3;
const MAPPING_RULES: u8 = 4;
const KINDS: u8 = 5;

const RULES: &str = "RULE:^CN=([^,]+),.*$/$1/L,RULE:^.*OU=(.*?),.*$/$1@x/U,DEFAULT";

struct Fixture {
    /// The broker's certificate and key.
    pem: (String, String),
    certificate: Vec<u8>,
    context: TlsContext,
    /// On tmpfs, for formats that are read only from files.
    file: PathBuf,
}

fn load(settings: &[(&str, &str)]) -> Result<TlsContext, String> {
    let find = |key: &str| settings.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned());
    TlsContext::load(&TlsSettings::read(&find)).map_err(|error| error.to_string())
}

static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a valid name");
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationalUnitName, "a, b");
    params.distinguished_name.push(DnType::CommonName, " duke ");
    let key = KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("a certificate");
    let pem = (certificate.pem(), key.serialize_pem());
    let context = load(&[
        ("ssl.keystore.certificate.chain", &pem.0),
        ("ssl.keystore.key", &pem.1),
        ("ssl.principal.mapping.rules", RULES),
    ]);
    let file = PathBuf::from(format!("/dev/shm/millrace-fuzz-{}", std::process::id()));
    Fixture { certificate: certificate.der().to_vec(), pem, context: context.expect("valid settings"), file }
});

fn seed_corpus() {
    let (chain, key) = &FIXTURE.pem;
    let input_of = |kind: u8, bytes: &[u8]| [&[kind][..], bytes].concat();
    let mut all = vec![input_of(CLIENT, &FIXTURE.certificate), input_of(KEY_FILE, format!("{chain}{key}").as_bytes())];
    all.extend([TRUSTED_TEXT, TRUSTED_FILE].map(|kind| input_of(kind, chain.as_bytes())));
    // The start of a PKCS#12 file: version 3, content type `data`.
    all.extend([TRUSTED_FILE, KEY_FILE].map(|kind| {
        let begin = [0x30, 0x80, 2, 1, 3, 0x30, 0x80, 6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1, 0xa0, 0x80];
        input_of(kind, &begin)
    }));
    // A JKS store with one trusted certificate.
    let entry =
        [&[0, 0, 0, 2, 0, 0][..], &[0; 10], &(FIXTURE.certificate.len() as u32).to_be_bytes(), &FIXTURE.certificate];
    let store = [&[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2, 0, 0, 0, 1][..], &entry.concat(), &[0; 20]].concat();
    all.extend([TRUSTED_FILE, KEY_FILE].map(|kind| input_of(kind, &store)));
    all.extend(
        [RULES, r"RULE:(?i)^cn=([^\W\d]+[a-z-])\b(?U:\s)(?-i).*$/$1/"].map(|it| input_of(MAPPING_RULES, it.as_bytes())),
    );
    seeds::write(all);
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let [kind, bytes @ ..] = input else { return };
    let fixture = &*FIXTURE;
    let (chain, key) = (("ssl.keystore.certificate.chain", fixture.pem.0.as_str()), ("ssl.keystore.key", fixture.pem.1.as_str()));
    let in_file = |setting, more: &[(&str, &str)]| {
        std::fs::write(&fixture.file, bytes).expect("tmpfs is writable");
        let file = fixture.file.to_str().expect("a UTF-8 path");
        let _ = load(&[&[(setting, file)], more].concat());
    };
    match kind % KINDS {
        CLIENT => drop(fixture.context.principal(Some(&[bytes.into()]))),
        TRUSTED_TEXT => {
            let text = String::from_utf8_lossy(bytes);
            let _ = load(&[chain, key, ("ssl.truststore.certificates", &text), ("ssl.client.auth", "required")]);
        }
        MAPPING_RULES => {
            if let Ok(context) = load(&[chain, key, ("ssl.principal.mapping.rules", &String::from_utf8_lossy(bytes))]) {
                let _ = context.principal(Some(&[fixture.certificate.as_slice().into()]));
            }
        }
        TRUSTED_FILE => in_file("ssl.truststore.location", &[chain, key, ("ssl.client.auth", "required")]),
        _ => in_file("ssl.keystore.location", &[("ssl.key.password", "open")]),
    }
});
