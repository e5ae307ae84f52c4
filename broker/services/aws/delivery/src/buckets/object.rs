//! An object and its bucket.

use bytes::Bytes;

#[derive(Debug, Clone)]
pub struct Object {
    pub key: String,
    pub body: Bytes,
    pub content_encoding: Option<&'static str>,
}

#[derive(Debug, Clone)]
pub struct Bucket {
    pub name: String,
    /// The key with which the server must encrypt new objects.
    pub kms_key_arn: Option<String>,
}
