//! The master key file, and the data keys that its keys encrypt.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_aws::{Blob, Error, validate};
use serde::{Deserialize, Serialize};

use crate::cipher::{Cipher, KEY_BYTES};

pub const SETTING: &str = "aws.video.keys.location";
const MAX_FILE_BYTES: u64 = 64 << 10;
const MAX_ID_LEN: usize = 128;
const READ_BY_OTHERS: u32 = 0o004;

/// A stream's key, as it is stored.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DataKey {
    /// `None` if `bytes` is the key in plain text.
    pub master_key_id: Option<String>,
    bytes: Blob,
}

/// The first key is the current one. Empty without a key file.
#[derive(Default)]
pub struct MasterKeys(Vec<(String, Cipher)>);

fn without_comment(line: &str) -> &str {
    line.split_once('#').map_or(line, |(before, _)| before).trim()
}

impl MasterKeys {
    pub fn load(path: &Path) -> Result<MasterKeys, String> {
        let read = || {
            let (file, mut bytes) = (File::open(path)?, Vec::new());
            if file.metadata()?.mode() & READ_BY_OTHERS != 0 {
                return Err(std::io::Error::other("every user can read it; run chmod o-r"));
            }
            match file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 {
                0..=MAX_FILE_BYTES => Ok(bytes),
                _ => Err(std::io::Error::other(format!("it exceeds {MAX_FILE_BYTES} bytes"))),
            }
        };
        let keys = read().map_err(|error| error.to_string()).and_then(|bytes| MasterKeys::parse(&bytes));
        keys.map_err(|why| format!("{SETTING}={}: {why}", path.display()))
    }

    /// An error never quotes the file.
    pub fn parse(bytes: &[u8]) -> Result<MasterKeys, String> {
        const FORM: &str = "write ID=KEY, with a KEY from `openssl rand -base64 32`";
        let (text, mut keys) = (millrace_metadata::text::decode(bytes), MasterKeys::default());
        let lines = (1..)
            .zip(text.lines())
            .flat_map(|(number, line)| line.split('\r').map(move |line| (number, without_comment(line))));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
            let (id, key) =
                line.split_once('=').map_or(("", ""), |(id, key)| (id.trim(), key.trim().trim_matches(['"', '\''])));
            let cipher = STANDARD.decode(key).ok().and_then(|key| Cipher::new(&key));
            let Some(cipher) = cipher.filter(|_| validate::name("id", id, MAX_ID_LEN).is_ok()) else {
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

    /// Encrypts the data key of `stream` with the current master key, if there is one.
    pub fn wrap(&self, stream: &str, key: &[u8]) -> Result<DataKey, Error> {
        let bytes = self.0.first().map_or_else(|| Ok(key.to_vec()), |(_, master)| master.encrypt(stream, key))?;
        Ok(DataKey { master_key_id: self.current_id().map(str::to_owned), bytes: Blob(bytes.into()) })
    }

    pub fn unwrap_key(&self, stream: &str, key: &DataKey) -> Result<Vec<u8>, Error> {
        let Some(id) = &key.master_key_id else { return Ok(key.bytes.0.to_vec()) };
        let failed = |code, cause: &str| {
            let remedy = "Restore the key; the stream's data is intact.";
            Error::new(
                code,
                format!("Stream {stream} is encrypted under the master key {id}, which {cause} {SETTING}. {remedy}"),
            )
        };
        let master = self.find(id).ok_or_else(|| failed("KMSNotFoundException", "is not in this broker's"))?;
        let plain = master.decrypt(stream, &key.bytes.0);
        plain.ok_or_else(|| failed("KMSInvalidStateException", "has another value in this broker's"))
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

    #[test]
    fn a_data_key_needs_its_master_key_and_its_stream() {
        let keys = |text: String| MasterKeys::parse(text.as_bytes()).unwrap();
        let wrapped = keys(line("a", 1)).wrap("s", b"data key").unwrap();
        let code = |keys: MasterKeys, stream| keys.unwrap_key(stream, &wrapped).unwrap_err().code;
        assert_eq!(keys([line("b", 2), line("a", 1)].join("\n")).unwrap_key("s", &wrapped).unwrap(), b"data key");
        assert_eq!(code(MasterKeys::default(), "s"), "KMSNotFoundException");
        assert_eq!(code(keys(line("a", 2)), "s"), "KMSInvalidStateException");
        assert_eq!(code(keys(line("a", 1)), "t"), "KMSInvalidStateException");
    }
}
