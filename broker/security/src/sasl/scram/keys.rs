//! SCRAM key derivation (`ScramFormatter`).
//!
//! ```text
//! salted password = PBKDF2(password, salt, iterations)
//! client key = HMAC(salted password, "Client Key")   stored key = H(client key)
//! server key = HMAC(salted password, "Server Key")
//! ```

use std::num::NonZeroU32;

use millrace_metadata::scram::{ScramCredential, ScramMechanism};
use ring::{digest, hmac as ring_hmac, pbkdf2};

const CLIENT_KEY: &[u8] = b"Client Key";
const SERVER_KEY: &[u8] = b"Server Key";

/// Random bits of a nonce or salt, as in Kafka.
const TEXT_BITS: usize = 130;
const TEXT_BYTES: usize = TEXT_BITS.div_ceil(8);

fn digest_of(mechanism: ScramMechanism) -> &'static digest::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => &digest::SHA256,
        ScramMechanism::Sha512 => &digest::SHA512,
    }
}

/// The length of a digest, and of every key.
pub fn digest_bytes(mechanism: ScramMechanism) -> usize {
    digest_of(mechanism).output_len()
}

fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    #[cfg(test)]
    super::tests::count(bytes.len());
    digest::digest(digest_of(mechanism), bytes).as_ref().to_vec()
}

/// HMAC of the concatenated pieces.
pub fn hmac(mechanism: ScramMechanism, key: &[u8], pieces: &[&[u8]]) -> Vec<u8> {
    #[cfg(test)]
    super::tests::count(pieces.iter().map(|piece| piece.len()).sum());
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => ring_hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => ring_hmac::HMAC_SHA512,
    };
    let mut context = ring_hmac::Context::with_key(&ring_hmac::Key::new(algorithm, key));
    for piece in pieces.iter() {
        context.update(piece);
    }
    context.sign().as_ref().to_vec()
}

/// PBKDF2, which takes milliseconds. `iterations` below 1 count as 1.
pub fn salted_password(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN);
    let mut out = vec![0; digest_bytes(mechanism)];
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut out);
    out
}

/// Derives the credential that the broker stores.
pub fn credential(mechanism: ScramMechanism, salted: &[u8], salt: &[u8], iterations: i32) -> ScramCredential {
    let keys = ClientKeys::new(mechanism, salted);
    ScramCredential {
        salt: salt.into(),
        stored_key: keys.stored_key.into(),
        server_key: keys.server_key.into(),
        iterations,
    }
}

/// The keys that a client derives from its password.
pub struct ClientKeys {
    mechanism: ScramMechanism,
    client_key: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl ClientKeys {
    pub fn new(mechanism: ScramMechanism, salted: &[u8]) -> Self {
        let client_key = hmac(mechanism, salted, &[CLIENT_KEY]);
        let stored_key = hash(mechanism, &client_key);
        Self { mechanism, client_key, stored_key, server_key: hmac(mechanism, salted, &[SERVER_KEY]) }
    }

    /// Proves to the server that the client knows the password.
    pub fn proof(&self, auth_message: &str) -> Vec<u8> {
        let signature = hmac(self.mechanism, &self.stored_key, &[auth_message.as_bytes()]);
        xor(&self.client_key, &signature)
    }

    /// Proves to the client that the server has the credential.
    pub fn server_signature(&self, auth_message: &str) -> Vec<u8> {
        hmac(self.mechanism, &self.server_key, &[auth_message.as_bytes()])
    }
}

/// Recovers the stored key from a client proof. The result matches the credential only if the proof is valid.
pub fn proved_key(credential: &ScramCredential, mechanism: ScramMechanism, auth: &str, proof: &[u8]) -> Vec<u8> {
    let signature = hmac(mechanism, &credential.stored_key, &[auth.as_bytes()]);
    hash(mechanism, &xor(proof, &signature))
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

/// Encodes 130 random bits as lower-case letters and digits, like Kafka's nonces and salts
/// (`ScramFormatter.secureRandomString`).
pub fn random_text(random: [u8; 32]) -> String {
    text_of(&random)
}

/// The first 130 bits as a number in base 36.
pub fn text_of(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut number = [0u8; TEXT_BYTES];
    for (to, from) in number.iter_mut().zip(bytes) {
        *to = *from;
    }
    number[0] &= (1 << (TEXT_BITS % 8)) - 1;

    let mut text = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut rest = 0u32;
        for byte in &mut number {
            let value = rest << 8 | u32::from(*byte);
            *byte = (value / 36) as u8;
            rest = value % 36;
        }
        text.push(char::from(DIGITS[rest as usize]));
    }

    text.iter().rev().collect()
}
