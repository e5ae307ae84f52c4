//! IAM authentication for Kafka's Java client, with AWS's library.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use crate::data_dir::first_key;
use crate::error::Result;

/// The lock file of the library's jars.
pub const JARS: &str = include_str!("../connect/iam/jars.lock");
const MECHANISM: (&str, &str) = ("sasl.mechanism", "AWS_MSK_IAM");
/// The client settings that select the library.
pub const SETTINGS: [(&str, &str); 3] = [
    MECHANISM,
    ("sasl.jaas.config", "software.amazon.msk.auth.iam.IAMLoginModule required;"),
    ("sasl.client.callback.handler.class", "software.amazon.msk.auth.iam.IAMClientCallbackHandler"),
];
/// The library needs a region, and Millrace accepts any.
const DEFAULT_REGION: &str = "us-east-1";

/// Whether a client with these settings needs [`JARS`].
pub fn is_used(settings: &BTreeMap<String, String>) -> bool {
    settings.get(MECHANISM.0).is_some_and(|mechanism| mechanism == MECHANISM.1)
}

/// The variables that give the library the first key of a key file.
pub fn credentials(keys: &Path) -> Result<[(OsString, OsString); 2]> {
    let (id, secret) = first_key(keys)?;
    Ok([("AWS_ACCESS_KEY_ID".into(), id.into()), ("AWS_SECRET_ACCESS_KEY".into(), secret.into())])
}

/// The variable that gives the library this process's region. It does not read `AWS_DEFAULT_REGION` itself.
pub fn region() -> (OsString, OsString) {
    let given = ["AWS_REGION", "AWS_DEFAULT_REGION"].iter().filter_map(std::env::var_os).find(|name| !name.is_empty());
    ("AWS_REGION".into(), given.unwrap_or_else(|| DEFAULT_REGION.into()))
}
