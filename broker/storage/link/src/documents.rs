//! What a link stores in the metadata, as JSON. `README.md` lists the documents.

use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::{ABSENT, DELETED_LINKS_PREFIX};
use millrace_metadata::features::{LINK_COMPARISONS, MILLRACE_VERSION};
use millrace_metadata::link::Link;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::LinkError;
use crate::host::LinkHost;

pub(crate) fn are_enabled(image: &Image) -> bool {
    image.level(MILLRACE_VERSION) >= LINK_COMPARISONS
}

/// An absent document has the default value.
pub(crate) fn read<T: DeserializeOwned + Default>(image: &Image, link: &Link, name: &str) -> Result<T, LinkError> {
    read_at(image, &key(link, name))
}

pub(crate) fn read_at<T: DeserializeOwned + Default>(image: &Image, key: &str) -> Result<T, LinkError> {
    match image.documents().get(key) {
        Some(document) => serde_json::from_str(&document.value).map_err(|error| invalid(key, &error)),
        None => Ok(T::default()),
    }
}

/// Fails if another broker changes the document meanwhile. Stores nothing below [`LINK_COMPARISONS`].
pub(crate) async fn update<T>(
    host: &dyn LinkHost,
    link: &Link,
    name: &str,
    change: impl FnOnce(&mut T),
) -> Result<(), LinkError>
where
    T: Serialize + DeserializeOwned + Default + PartialEq,
{
    update_at(host, key(link, name), change).await
}

pub(crate) async fn update_at<T>(host: &dyn LinkHost, key: String, change: impl FnOnce(&mut T)) -> Result<(), LinkError>
where
    T: Serialize + DeserializeOwned + Default + PartialEq,
{
    let image = host.image();
    let mut value: T = read_at(&image, &key)?;
    change(&mut value);

    let text = serde_json::to_string(&value).map_err(|error| invalid(&key, &error))?;
    write(host, &image, key, (value != T::default()).then_some(text)).await
}

async fn write(host: &dyn LinkHost, image: &Image, key: String, value: Option<String>) -> Result<(), LinkError> {
    let current = image.documents().get(&key);
    if !are_enabled(image) || current.map(|document| &document.value) == value.as_ref() {
        return Ok(());
    }

    let expected = current.map_or(ABSENT, |document| document.version);
    let version = rand::random_range(ABSENT + 1..=u64::MAX);
    let change = DocumentChange { key, expected, version, value, create_topic: None, layout: None };

    match host.submit(Command::AlterDocuments { changes: vec![change] }).await? {
        Reply::AlterDocuments(result) => Ok(result?),
        _ => Err(ApiError::from(ErrorCode::UnknownServerError).into()),
    }
}

pub(crate) fn key(link: &Link, name: &str) -> String {
    link.document_prefix() + name
}

/// Of a document that outlasts the links that write it.
pub(crate) fn lasting_key(name: &str) -> String {
    format!("{DELETED_LINKS_PREFIX}{name}")
}

fn invalid(name: &str, error: &serde_json::Error) -> LinkError {
    LinkError::Local(format!("the link's stored {name} is invalid: {error}"))
}
