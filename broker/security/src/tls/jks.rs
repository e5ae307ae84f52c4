//! Reads Java's JKS stores, and the certificates of JCEKS stores.
//!
//! ```text
//! store        magic u32 │ version u32 = 2 │ count u32 │ entries │ SHA-1 of password, "Mighty Aphrodite" and all before
//! entry        kind u32 │ alias u16 + bytes │ time u64 │ kind 1: key u32 + bytes, count u32, certificates; kind 2: certificate
//! certificate  type u16 + bytes │ u32 + DER
//! key          a DER sequence that ends in an octet string: salt │ PKCS#8 xor key stream │ SHA-1 of password and PKCS#8
//! ```

use pkcs8::der::Decode;
use pkcs8::der::asn1::AnyRef;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const JCEKS: [u8; 4] = [0xce; 4];
const MALFORMED: &str =
    "is a damaged or unsupported Java store; convert it with keytool -importkeystore -deststoretype PKCS12";

#[derive(Debug, Default)]
pub struct Store<'a> {
    pub trusted: Vec<&'a [u8]>,
    /// Each encrypted key with its certificate chain.
    pub keys: Vec<(&'a [u8], Vec<&'a [u8]>)>,
    is_jks: bool,
}

pub fn is_java_store(bytes: &[u8]) -> bool {
    bytes.starts_with(&JKS) || bytes.starts_with(&JCEKS)
}

/// Like Java, checks the store's integrity only if there is a password. `setting` names that password in errors.
pub fn read<'a>(bytes: &'a [u8], password: Option<&str>, setting: &str) -> Result<Store<'a>, String> {
    let (content, checksum) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(MALFORMED)?;
    let store = Cursor(content).store().ok_or(MALFORMED)?;
    if password.is_some_and(|password| sha1(password, &[b"Mighty Aphrodite", content]) != checksum) {
        return Err(format!("does not open with {setting}; correct the password"));
    }
    Ok(store)
}

impl Store<'_> {
    /// Returns the PKCS#8 form of one of `keys`.
    pub fn decrypt(&self, key: &[u8], password: &str) -> Result<Vec<u8>, &'static str> {
        let parts = Vec::<AnyRef<'_>>::from_der(key).ok().filter(|_| self.is_jks).ok_or(MALFORMED)?;
        let (salt, rest) =
            parts.last().and_then(|last| last.value().split_first_chunk::<SHA1_OUTPUT_LEN>()).ok_or(MALFORMED)?;
        let (encrypted, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(MALFORMED)?;
        let blocks = std::iter::successors(Some(salt.to_vec()), |block| Some(sha1(password, &[block]))).skip(1);
        let plain: Vec<_> = encrypted.iter().zip(blocks.flatten()).map(|(byte, mask)| byte ^ mask).collect();
        if sha1(password, &[&plain]) == checksum {
            Ok(plain)
        } else {
            Err("ssl.key.password does not open the private key; correct it")
        }
    }
}

fn sha1(password: &str, parts: &[&[u8]]) -> Vec<u8> {
    let input: Vec<_> = password.encode_utf16().flat_map(u16::to_be_bytes).chain(parts.concat()).collect();
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn store(mut self) -> Option<Store<'a>> {
        let mut store = Store { is_jks: self.0.split_off(..JKS.len())? == JKS, ..Store::default() };
        self.number(4).filter(|version| *version == 2)?;
        for _ in 0..self.number(4)? {
            let kind = self.number(4)?;
            let _alias = self.sized(2)?;
            let _time = self.number(8)?;
            match kind {
                1 => store
                    .keys
                    .push((self.sized(4)?, (0..self.number(4)?).map(|_| self.certificate()).collect::<Option<_>>()?)),
                2 => store.trusted.push(self.certificate()?),
                _ => return None,
            }
        }

        Some(store)
    }

    fn certificate(&mut self) -> Option<&'a [u8]> {
        self.sized(2).and_then(|_type| self.sized(4))
    }

    fn number(&mut self, len: usize) -> Option<u64> {
        Some(self.0.split_off(..len)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn sized(&mut self, len_bytes: usize) -> Option<&'a [u8]> {
        let len = usize::try_from(self.number(len_bytes)?).ok()?;
        self.0.split_off(..len)
    }
}
