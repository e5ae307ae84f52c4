//! Encryption of stored data, under the keys of a file.

mod cipher;
mod master_keys;

pub use self::cipher::{Cipher, EncryptError, KEY_BYTES, random};
pub use self::master_keys::{DecryptError, Encrypted, MasterKeys};
