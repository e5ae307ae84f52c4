//! The master key file.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::cipher::{Cipher, EncryptError, KEY_BYTES};

const MAX_FILE_BYTES: u64 = 64 << 10;
const MAX_ID_LEN: usize = 128;
const READ_BY_OTHERS: u32 = 0o004;

/// A value under a master key. This is a stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encrypted {
    pub master_key_id: String,
    /// In base64.
    pub bytes: String,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    #[error("the key file lacks the master key {0}")]
    MissingKey(String),
    #[error("the master key {0} has another value in the key file")]
    WrongKey(String),
}

/// The first key is the current one. Empty without a key file.
#[derive(Default)]
pub struct MasterKeys(Vec<(String, Cipher)>);

fn is_id(text: &str) -> bool {
    (1..=MAX_ID_LEN).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

fn without_comment(line: &str) -> &str {
    line.split_once('#').map_or(line, |(before, _)| before).trim()
}

impl MasterKeys {
    pub fn load(path: &Path) -> Result<MasterKeys, String> {
        let read = || {
            let file = File::open(path)?;
            let mut bytes = Vec::new();
            if file.metadata()?.mode() & READ_BY_OTHERS != 0 {
                return Err(std::io::Error::other("every user can read it; run chmod o-r"));
            }
            match file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 {
                0..=MAX_FILE_BYTES => Ok(bytes),
                _ => Err(std::io::Error::other(format!("it exceeds {MAX_FILE_BYTES} bytes"))),
            }
        };

        let keys = read().map_err(|error| error.to_string()).and_then(|bytes| MasterKeys::parse(&bytes));
        keys.map_err(|why| format!("{}: {why}", path.display()))
    }

    /// An error never quotes the file.
    pub fn parse(bytes: &[u8]) -> Result<MasterKeys, String> {
        const FORM: &str = "write ID=KEY, with a KEY from `openssl rand -base64 32`";
        let text = millrace_metadata::text::decode(bytes);
        let mut keys = MasterKeys::default();
        let lines = (1..)
            .zip(text.lines())
            .flat_map(|(number, line)| line.split('\r').map(move |line| (number, without_comment(line))));

        for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
            let (id, key) =
                line.split_once('=').map_or(("", ""), |(id, key)| (id.trim(), key.trim().trim_matches(['"', '\''])));
            let cipher = STANDARD.decode(key).ok().and_then(|key| Cipher::new(&key));
            let Some(cipher) = cipher.filter(|_| is_id(id)) else {
                return Err(format!("line {number} is not an id and {KEY_BYTES} bytes in base64; {FORM}"));
            };
            if keys.find(id).is_some() {
                return Err(format!("line {number} repeats an id; give each key its own"));
            }
            keys.0.push((id.to_owned(), cipher));
        }

        if keys.0.is_empty() { Err(format!("it has no key; {FORM}")) } else { Ok(keys) }
    }

    fn find(&self, id: &str) -> Option<&Cipher> {
        self.0.iter().find_map(|(found, cipher)| (found == id).then_some(cipher))
    }

    pub fn current_id(&self) -> Option<&str> {
        self.0.first().map(|(id, _)| id.as_str())
    }

    /// Encrypts with the current key. `None` without a key file. The result decrypts only with the same `context`.
    pub fn encrypt(&self, context: &str, plaintext: &[u8]) -> Result<Option<Encrypted>, EncryptError> {
        let Some((id, cipher)) = self.0.first() else { return Ok(None) };
        Ok(Some(Encrypted { master_key_id: id.clone(), bytes: STANDARD.encode(cipher.encrypt(context, plaintext)?) }))
    }

    pub fn decrypt(&self, context: &str, encrypted: &Encrypted) -> Result<Vec<u8>, DecryptError> {
        let id = &encrypted.master_key_id;
        let cipher = self.find(id).ok_or_else(|| DecryptError::MissingKey(id.clone()))?;

        let message = STANDARD.decode(&encrypted.bytes).unwrap_or_default();
        cipher.decrypt(context, &message).ok_or_else(|| DecryptError::WrongKey(id.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(id: &str, byte: u8) -> String {
        format!("{id}={}", STANDARD.encode([byte; KEY_BYTES]))
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!(
                "\u{feff}# keys{end}{end} {} # current{end}{}\"",
                line("new ", 2),
                line("old", 1).replacen('=', "=\"", 1)
            );
            let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
            for bytes in [text.as_bytes(), &utf16] {
                let keys = MasterKeys::parse(bytes).unwrap();
                assert_eq!((keys.current_id(), keys.0.len()), (Some("new"), 2));
            }
        }
    }

    #[test]
    fn errors_name_the_line_and_no_key() {
        let key = STANDARD.encode([1; KEY_BYTES]);
        for (text, part) in
            [("", "no key"), (&key, "line 1"), ("\na=AAAA", "line 2"), (&format!("a={key}\na={key}"), "repeats")]
        {
            let error = MasterKeys::parse(text.as_bytes()).err().unwrap();
            assert!(error.contains(part) && !error.contains(&key[..8]), "{error}");
        }
    }
}
