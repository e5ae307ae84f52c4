//! Java stores an EC private key without its optional public key (RFC 5915), which `ring` requires.

use pkcs8::PrivateKeyInfoRef;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::x509::SubjectPublicKeyInfo;

const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
const PUBLIC_KEY: u8 = 0xa1;
const VERSION_1: [u8; 3] = [0x02, 0x01, 0x01];

/// Adds the certificate's public key. `ring` verifies that the two belong together.
pub fn with_public_key(key: &PrivateKeyDer<'_>, public: &SubjectPublicKeyInfo<'_>) -> Option<PrivateKeyDer<'static>> {
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(key) => PrivateKeyInfoRef::try_from(key.secret_pkcs8_der()).ok()?.private_key.as_bytes(),
        _ => key.secret_der(),
    };
    let (_, members) = Any::from_der(sec1).ok()?;
    let (_, scalar) = Any::from_der(members.data.strip_prefix(&VERSION_1)?).ok()?;

    // The first byte counts the unused bits.
    let point = encode(BIT_STRING, &[&[0], &public.subject_public_key.data[..]].concat())?;
    let members = [VERSION_1.to_vec(), encode(OCTET_STRING, scalar.data)?, encode(PUBLIC_KEY, &point)?];
    Some(PrivateKeyDer::Sec1(encode(SEQUENCE, &members.concat())?.into()))
}

/// `None` above 255 bytes, which no supported curve needs.
fn encode(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    let length = u8::try_from(content.len()).ok()?;
    let header = if length < 0x80 { &[tag, length][..] } else { &[tag, 0x81, length] };
    Some([header, content].concat())
}
