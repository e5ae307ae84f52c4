//! Loads keystores and truststores from files or inline settings. The format is detected from the content, because
//! Kafka's default type is JKS and Java also reads PKCS#12 under that type.

use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use p12_keystore::{CertificateBag, KeyStore, Pkcs12Archive, Pkcs12ImportPolicy, error::Error as P12Error};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::ec_key;
use super::error::TlsError;
use super::jks;
use super::pem::{self, Section};
use super::settings::{StoreFile, TlsSettings};
use crate::secret::Secret;

/// Larger than a bundle of all public CAs.
const MAX_FILE_BYTES: u64 = 8 << 20;
/// The file mode bit `o+r`.
const READ_BY_OTHERS: u32 = 0o004;

pub const KEYSTORE: &str = "ssl.keystore.location";
pub const TRUSTSTORE: &str = "ssl.truststore.location";

/// A private key and its certificate chain, leaf first.
#[derive(Debug)]
pub struct Identity {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

struct StoreContent {
    bytes: Vec<u8>,
    world_readable: bool,
}

/// Loads the keystore.
///
/// # Errors
/// It is not configured or cannot be read.
pub fn identity(settings: &TlsSettings) -> Result<Identity, TlsError> {
    match (&settings.key, &settings.chain, &settings.keystore.location) {
        (Some(_), _, Some(path)) | (_, Some(_), Some(path)) => Err(TlsError::file(
            KEYSTORE,
            path,
            "there is a key or a certificate in the inline settings as well; keep one of them",
        )),
        (Some(key), Some(chain), None) => inline(key, chain, settings.key_password.as_ref()),
        (Some(_), None, None) => {
            Err(TlsError::new("ssl.keystore.certificate.chain", "is required with ssl.keystore.key"))
        }
        (None, Some(_), None) => {
            Err(TlsError::new("ssl.keystore.key", "is required with ssl.keystore.certificate.chain"))
        }
        (None, None, Some(path)) => from_file(path, settings),
        (None, None, None) => {
            let reason = "is not set; set it to a PEM, PKCS#12 or JKS file with the certificate and the private key of this broker";
            Err(TlsError::new(KEYSTORE, reason))
        }
    }
}

/// Loads the private key and checks that it matches the certificate.
pub fn certified(identity: Identity, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
    let Identity { chain, key } = identity;
    let leaf = chain.first().and_then(|certificate| X509Certificate::from_der(certificate).ok());
    let completed = leaf.as_ref().and_then(|(_, leaf)| ec_key::with_public_key(&key, leaf.public_key()));

    let load = |key| provider.key_provider.load_private_key(key).ok();
    let key = load(key).or_else(|| load(completed?)).ok_or_else(|| {
        TlsError::new(KEYSTORE, "its private key cannot be used; make one for RSA (2048 bits or more), EC or Ed25519")
    })?;
    if let (Some(public), Some((_, leaf))) = (key.public_key(), leaf)
        && public.as_ref() != leaf.public_key().raw
    {
        let reason = "the private key does not belong to the first certificate; put the broker's own certificate first";
        return Err(TlsError::new(KEYSTORE, reason));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Loads the truststore. Empty if none is configured.
///
/// # Errors
/// It cannot be read or is empty.
pub fn trusted(settings: &TlsSettings) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    const INLINE: &str = "ssl.truststore.certificates";
    match (&settings.trusted, &settings.truststore.location) {
        (Some(_), Some(path)) => {
            Err(TlsError::file(TRUSTSTORE, path, "ssl.truststore.certificates is set as well; keep one of them"))
        }
        (Some(text), None) => {
            let found = pem::sections(text.expose()).map_err(|reason| TlsError::new(INLINE, reason))?;
            non_empty(certificates(&found)).ok_or_else(|| TlsError::new(INLINE, "holds no certificate in PEM format"))
        }
        (None, Some(path)) => {
            let found = trusted_in_file(settings, path)?;
            non_empty(found).ok_or_else(|| TlsError::file(TRUSTSTORE, path, "holds no certificate"))
        }
        (None, None) => Ok(Vec::new()),
    }
}

/// Whether the truststore is a readable file without a certificate.
pub fn is_truststore_empty(settings: &TlsSettings) -> bool {
    let path = settings.truststore.location.as_ref().filter(|_| settings.trusted.is_none());
    path.is_some_and(|path| trusted_in_file(settings, path).is_ok_and(|found| found.is_empty()))
}

fn trusted_in_file(settings: &TlsSettings, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let invalid = |reason: String| TlsError::file(TRUSTSTORE, path, reason);
    let content = read(TRUSTSTORE, path)?;
    let found = match text(&content.bytes) {
        Some(text) => certificates(&pem::sections(&without_comments(&text)).map_err(invalid)?),
        None if is_plain_text(&content.bytes) => Vec::new(),
        None if jks::is_java_store(&content.bytes) => {
            let password = settings.truststore.password.as_ref().map(Secret::expose);
            let store = jks::read(&content.bytes, password, "ssl.truststore.password").map_err(invalid)?;
            // Java also trusts the first certificate of each key.
            let own = store.keys.iter().filter_map(|(_, chain)| chain.first());
            store.trusted.iter().chain(own).map(|der| owned_certificate(der)).collect()
        }
        None => {
            let read = |password: &str| Pkcs12Archive::from_pkcs12(&content.bytes, password);
            let archive = open(&settings.truststore, "ssl.truststore.password", read).map_err(invalid)?;
            // The CAs in a key's chain are not trusted. OpenSSL marks no certificate of an archive without keys.
            let is_trusted =
                |bag: &&CertificateBag| bag.trusted || bag.local_key_id.is_some() || archive.keys.is_empty();
            archive.certs.iter().filter(is_trusted).map(|bag| owned_certificate(bag.cert.as_der())).collect()
        }
    };
    Ok(found)
}

pub fn non_empty<T>(list: Vec<T>) -> Option<Vec<T>> {
    (!list.is_empty()).then_some(list)
}

fn owned_certificate(der: &[u8]) -> CertificateDer<'static> {
    CertificateDer::from(der.to_vec())
}

fn read(setting: &'static str, path: &Path) -> Result<StoreContent, TlsError> {
    let invalid = |error: std::io::Error| TlsError::file(setting, path, format!("cannot be read: {error}"));
    let file = std::fs::File::open(path).map_err(invalid)?;
    let world_readable = file.metadata().map_err(invalid)?.mode() & READ_BY_OTHERS != 0;
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(invalid)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(TlsError::file(setting, path, format!("is longer than {MAX_FILE_BYTES} bytes; use another file")));
    }
    Ok(StoreContent { bytes, world_readable })
}

/// `None` unless the file is PEM.
fn text(bytes: &[u8]) -> Option<String> {
    Some(millrace_metadata::text::decode(bytes)).filter(|text| text.contains("-----BEGIN "))
}

/// What remains of a PEM file without its sections.
fn is_plain_text(bytes: &[u8]) -> bool {
    millrace_metadata::text::decode(bytes).chars().all(|c| !c.is_control() || c.is_whitespace())
}

fn without_comments(text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.trim_start().starts_with('#')).collect()
}

/// Opens a PKCS#12 file with the store's password.
fn open<T>(store: &StoreFile, setting: &str, read: impl FnOnce(&str) -> p12_keystore::Result<T>) -> Result<T, String> {
    let password = store.password.as_ref().map_or("", Secret::expose);
    read(password).map_err(|error| match error {
        P12Error::MacError(_) if password.is_empty() => format!("needs its password in {setting}"),
        P12Error::MacError(_) | P12Error::UnpadError => format!("does not open with {setting}; correct the password"),
        P12Error::DerError(_) => "is neither a PEM nor a PKCS#12 file; use another file".to_owned(),
        error => format!("cannot be read as PKCS#12 ({error}); export it with OpenSSL 3 or a newer keytool"),
    })
}

fn from_file(path: &Path, settings: &TlsSettings) -> Result<Identity, TlsError> {
    let invalid = |reason: String| TlsError::file(KEYSTORE, path, reason);
    let content = read(KEYSTORE, path)?;
    // A read-only mount may not allow another mode, so this is no error.
    let warn_if = |is_unencrypted: bool| {
        if content.world_readable && is_unencrypted {
            tracing::warn!(
                "{} holds a private key that every user of this machine can read; run chmod 600 on it",
                path.display()
            );
        }
    };
    if jks::is_java_store(&content.bytes) {
        return from_java_store(&content.bytes, settings).map_err(invalid);
    }

    let Some(text) = text(&content.bytes) else {
        let read = |password: &str| KeyStore::from_pkcs12(&content.bytes, password, Pkcs12ImportPolicy::Strict);
        let store = open(&settings.keystore, "ssl.keystore.password", read).map_err(invalid)?;
        warn_if(settings.keystore.password.is_none());
        return from_archive(&store).map_err(invalid);
    };

    let found = pem::sections(&text).map_err(invalid)?;
    let is_unencrypted = |section: &Section| is_key(section) && section.label != ENCRYPTED;
    warn_if(found.iter().any(is_unencrypted));
    from_sections(&found, &found, settings.key_password.as_ref()).map_err(invalid)
}

fn from_java_store(bytes: &[u8], settings: &TlsSettings) -> Result<Identity, String> {
    let password = settings.keystore.password.as_ref().map(Secret::expose);
    let store = jks::read(bytes, password, "ssl.keystore.password")?;
    let (key, chain) = store.keys.first().ok_or("holds no private key; import one with its certificate")?;
    let key_password = settings.key_password.as_ref().map(Secret::expose).or(password);
    let key = store.decrypt(key, key_password.ok_or("needs its password in ssl.keystore.password")?)?;
    Ok(Identity {
        chain: chain.iter().map(|der| owned_certificate(der)).collect(),
        key: PrivateKeyDer::Pkcs8(key.into()),
    })
}

fn from_archive(store: &KeyStore) -> Result<Identity, String> {
    let found = store.private_key_chain();
    let (_, found) = found.ok_or("holds no private key with its certificate; export both of them together")?;
    let chain = found.certs().iter().map(|cert| owned_certificate(cert.as_der())).collect();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(found.key().as_der().to_vec()));
    Ok(Identity { chain, key })
}

fn inline(key: &Secret, chain: &Secret, password: Option<&Secret>) -> Result<Identity, TlsError> {
    const KEY: &str = "ssl.keystore.key";
    const CHAIN: &str = "ssl.keystore.certificate.chain";
    let keys = pem::sections(key.expose()).map_err(|reason| TlsError::new(KEY, reason))?;
    let chain = pem::sections(chain.expose()).map_err(|reason| TlsError::new(CHAIN, reason))?;
    if certificates(&chain).is_empty() {
        return Err(TlsError::new(CHAIN, "holds no certificate in PEM format"));
    }
    from_sections(&keys, &chain, password).map_err(|reason| TlsError::new(KEY, reason))
}

const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";

fn is_key(section: &Section) -> bool {
    section.label.ends_with("PRIVATE KEY")
}

fn certificates(sections: &[Section]) -> Vec<CertificateDer<'static>> {
    let is_certificate = |section: &&Section| matches!(section.label.as_str(), "CERTIFICATE" | "TRUSTED CERTIFICATE");
    sections.iter().filter(is_certificate).map(|section| owned_certificate(&section.der)).collect()
}

fn from_sections(keys: &[Section], chain: &[Section], password: Option<&Secret>) -> Result<Identity, String> {
    let chain = non_empty(certificates(chain)).ok_or("holds no certificate; append the certificate chain to it")?;
    let mut keys = keys.iter().filter(|section| is_key(section));
    let key = keys.next().ok_or("holds no private key; append the key to it")?;
    if keys.next().is_some() {
        return Err("holds more than one private key; keep only this broker's key".to_owned());
    }
    if key.has_headers {
        return Err("the private key uses legacy PEM encryption; convert it with openssl pkcs8 -topk8".to_owned());
    }

    let der = key.der.clone();
    let key = match key.label.as_str() {
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der.into()),
        ENCRYPTED => decrypted(&der, password)?,
        _ => PrivateKeyDer::Pkcs8(der.into()),
    };
    Ok(Identity { chain, key })
}

fn decrypted(der: &[u8], password: Option<&Secret>) -> Result<PrivateKeyDer<'static>, String> {
    let password = password.ok_or("the private key is encrypted; set ssl.key.password")?;
    let info = EncryptedPrivateKeyInfoRef::try_from(der);
    let info = info.map_err(|_| "the private key uses an unsupported encryption scheme; use openssl pkcs8 -topk8")?;
    let key =
        info.decrypt(password.expose()).map_err(|_| "ssl.key.password does not open the private key; correct it")?;
    Ok(PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec())))
}
