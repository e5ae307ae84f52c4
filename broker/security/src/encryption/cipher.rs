//! AES-256-GCM, for stored secrets, video fragments and session tokens.
//!
//! ```text
//! | random nonce: 12 | ciphertext | tag: 16 |
//! ```

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{RandomlyConstructable, SystemRandom};

pub const KEY_BYTES: usize = 32;

#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("failed to encrypt: the operating system returned no random bytes, or the message is too long")]
pub struct EncryptError;

pub struct Cipher(LessSafeKey);

pub fn random<T: RandomlyConstructable>() -> Result<T, EncryptError> {
    let value = ring::rand::generate(&SystemRandom::new());
    value.map(|value| value.expose()).map_err(|_| EncryptError)
}

impl Cipher {
    /// `None` unless `key` has [`KEY_BYTES`].
    pub fn new(key: &[u8]) -> Option<Cipher> {
        UnboundKey::new(&AES_256_GCM, key).ok().map(|key| Cipher(LessSafeKey::new(key)))
    }

    /// The result decrypts only with the same `context`.
    pub fn encrypt(&self, context: &str, plaintext: &[u8]) -> Result<Vec<u8>, EncryptError> {
        let nonce: [u8; NONCE_LEN] = random()?;
        let mut message = Vec::with_capacity(NONCE_LEN + plaintext.len() + MAX_TAG_LEN);
        message.extend_from_slice(&nonce);
        message.extend_from_slice(plaintext);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.0.seal_in_place_separate_tag(nonce, Aad::from(context), &mut message[NONCE_LEN..]);
        message.extend_from_slice(tag.map_err(|_| EncryptError)?.as_ref());
        Ok(message)
    }

    /// `None` if the key or the context differs, or if the message was changed.
    pub fn decrypt(&self, context: &str, message: &[u8]) -> Option<Vec<u8>> {
        let (nonce, ciphertext) = message.split_first_chunk()?;
        let mut plaintext = ciphertext.to_vec();
        let length =
            self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), &mut plaintext).ok()?.len();
        plaintext.truncate(length);
        Some(plaintext)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_and_context_decrypt() {
        let (cipher, other) = (Cipher::new(&[1; KEY_BYTES]).unwrap(), Cipher::new(&[2; KEY_BYTES]).unwrap());
        let mut message = cipher.encrypt("a", b"frame").unwrap();
        assert_ne!(message, cipher.encrypt("a", b"frame").unwrap());
        assert_eq!(cipher.decrypt("a", &message).unwrap(), b"frame");
        assert_eq!((cipher.decrypt("b", &message), other.decrypt("a", &message)), (None, None));
        message[NONCE_LEN] ^= 1;
        assert_eq!(cipher.decrypt("a", &message), None);
    }
}
