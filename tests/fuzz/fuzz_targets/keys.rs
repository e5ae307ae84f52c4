//! Parsing certificates, keys and distinguished names, from files or from clients, never panics.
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
const WAYS: u8 = 4;

const RULES: &str = "RULE:^CN=([^,]+),.*$/$1/L,RULE:^.*OU=(.*?),.*$/$1@x/U,DEFAULT";

struct Own {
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

static OWN: LazyLock<Own> = LazyLock::new(|| {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a good name");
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
    Own { certificate: certificate.der().to_vec(), pem, context: context.expect("they are good"), file }
});

fn plant() {
    let (chain, key) = &OWN.pem;
    let of = |way: u8, bytes: &[u8]| [&[way][..], bytes].concat();
    let mut all = vec![of(CLIENT, &OWN.certificate), of(KEY_FILE, format!("{chain}{key}").as_bytes())];
    all.extend([TRUSTED_TEXT, TRUSTED_FILE].map(|way| of(way, chain.as_bytes())));
    // The start of a PKCS#12 file: version 3, content type `data`.
    all.extend([TRUSTED_FILE, KEY_FILE].map(|way| {
        let begin = [0x30, 0x80, 2, 1, 3, 0x30, 0x80, 6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1, 0xa0, 0x80];
        of(way, &begin)
    }));
    seeds::plant(all);
}

fuzz_target!(init: plant(), |input: &[u8]| {
    let [way, bytes @ ..] = input else { return };
    let own = &*OWN;
    let (chain, key) = (("ssl.keystore.certificate.chain", own.pem.0.as_str()), ("ssl.keystore.key", own.pem.1.as_str()));
    let in_file = |setting, more: &[(&str, &str)]| {
        std::fs::write(&own.file, bytes).expect("memory takes every byte");
        let file = own.file.to_str().expect("it is text");
        let _ = load(&[&[(setting, file)], more].concat());
    };
    match way % WAYS {
        CLIENT => drop(own.context.principal(Some(&[bytes.into()]))),
        TRUSTED_TEXT => {
            let text = String::from_utf8_lossy(bytes);
            let _ = load(&[chain, key, ("ssl.truststore.certificates", &text), ("ssl.client.auth", "required")]);
        }
        TRUSTED_FILE => in_file("ssl.truststore.location", &[chain, key, ("ssl.client.auth", "required")]),
        _ => in_file("ssl.keystore.location", &[("ssl.key.password", "open")]),
    }
});
