//! What a restore reads from a snapshot in the bucket. This is a stored format.

use bytes::Bytes;
use millrace_controller::import_metadata;
use millrace_metadata::Image;
use millrace_security::encryption::{DecryptError, Encrypted, MasterKeys};
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub struct SnapshotBody {
    /// For [`millrace_controller::import_metadata`]. Its heads have the restore points.
    #[prost(bytes = "vec", tag = "1")]
    pub metadata: Vec<u8>,
    /// The uploaded partitions, as `topic-index`, that may lack records.
    #[prost(string, repeated, tag = "2")]
    pub incomplete: Vec<String>,
    /// The credentials that `metadata` lacks, in words.
    #[prost(string, repeated, tag = "3")]
    pub omitted: Vec<String>,
    #[prost(int64, tag = "4")]
    pub upload_interval_ms: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    /// `None` if `content` is the body itself. Otherwise it is [`Encrypted::bytes`].
    #[prost(string, optional, tag = "1")]
    master_key_id: Option<String>,
    #[prost(bytes = "vec", tag = "2")]
    content: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    #[error("its content is damaged")]
    Damaged,
    #[error(transparent)]
    Key(#[from] DecryptError),
}

impl SnapshotBody {
    /// `None` if the metadata is damaged.
    pub fn image(&self) -> Option<Image> {
        let mut image = Image::default();
        for record in &import_metadata(&self.metadata).ok()? {
            image.apply(record);
        }
        Some(image)
    }

    pub fn to_plain(&self) -> Bytes {
        Envelope { master_key_id: None, content: self.encode_to_vec() }.encode_to_vec().into()
    }

    /// The result opens only as the body of the snapshot `name`.
    pub fn encrypt(&self, keys: &MasterKeys, name: &str) -> Result<Bytes, String> {
        let encrypted = keys.encrypt(name, &self.encode_to_vec()).map_err(|error| error.to_string())?;
        let Encrypted { master_key_id, bytes } = encrypted.ok_or("the key file has no key")?;
        Ok(Envelope { master_key_id: Some(master_key_id), content: bytes.into_bytes() }.encode_to_vec().into())
    }

    /// Returns the body, and whether it was encrypted.
    pub fn open(bytes: &[u8], keys: &MasterKeys, name: &str) -> Result<(SnapshotBody, bool), BodyError> {
        let Envelope { master_key_id, mut content } = Envelope::decode(bytes).map_err(|_| BodyError::Damaged)?;
        let is_encrypted = master_key_id.is_some();

        if let Some(master_key_id) = master_key_id {
            let bytes = String::from_utf8(content).map_err(|_| BodyError::Damaged)?;
            content = keys.decrypt(name, &Encrypted { master_key_id, bytes })?;
        }
        Ok((SnapshotBody::decode(&content[..]).map_err(|_| BodyError::Damaged)?, is_encrypted))
    }
}
