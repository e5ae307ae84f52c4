//! S3 with the keys and the endpoint in the manager's environment.

use std::ffi::OsString;

use object_store::aws::AmazonS3;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";
const REGION: &str = "AWS_REGION";
const ENDPOINT: &str = "AWS_ENDPOINT_URL_S3";

fn variable(name: &str) -> Option<String> {
    let read = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());

    read(name).or_else(|| match name {
        REGION => read("AWS_DEFAULT_REGION"),
        ENDPOINT => read("AWS_ENDPOINT_URL"),
        _ => None,
    })
}

/// Without keys, the library would ask the instance metadata service for them.
pub fn client(bucket: &str) -> Result<AmazonS3, String> {
    let (Some(id), Some(secret)) = (variable(KEY_ID), variable(SECRET_KEY)) else {
        return Err(format!("start the manager with {KEY_ID} and {SECRET_KEY} set"));
    };

    let region = variable(REGION);
    let mut builder = crate::http::s3(bucket, region.as_deref()).with_access_key_id(id).with_secret_access_key(secret);

    if let Some(token) = variable(SESSION_TOKEN) {
        builder = builder.with_token(token);
    }
    if let Some(endpoint) = variable(ENDPOINT) {
        builder = builder.with_endpoint(endpoint);
    }
    builder.build().map_err(|error| error.to_string())
}

/// The variables that give another process the same access, with `prefix` before each name.
pub fn variables(prefix: &str) -> Vec<(OsString, OsString)> {
    let names = [KEY_ID, SECRET_KEY, SESSION_TOKEN, REGION, ENDPOINT].into_iter();
    names.filter_map(|name| Some((format!("{prefix}{name}").into(), variable(name)?.into()))).collect()
}
