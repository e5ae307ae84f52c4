//! KMS options. Millrace encrypts no volume, so it accepts and describes a key only if the operator has done that.

use crate::error::Error;

/// What the operator declares about the volumes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Volumes {
    pub is_encrypted: bool,
}

impl Volumes {
    pub const SETTING: &str = "aws.volumes.encrypted";

    /// Refuses the KMS option `member` unless the volumes are encrypted.
    pub fn accept(self, member: &str) -> Result<(), Error> {
        if self.is_encrypted {
            return Ok(());
        }
        Err(Error::invalid_argument(format!(
            "{member} is refused, because Millrace does not encrypt stored data. Leave it out, or encrypt the brokers' \
             volumes and set {}=true.",
            Self::SETTING
        )))
    }

    /// A stored key, as long as the volumes are encrypted.
    pub fn shown<T>(self, key: Option<T>) -> Option<T> {
        key.filter(|_| self.is_encrypted)
    }
}
