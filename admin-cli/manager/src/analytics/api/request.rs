//! What all handlers share: authorization, paging and error codes.

use millrace_aws::{Call, Error, Timestamp, paging, validate};
use millrace_security::{Operation, ResourceKind};
use serde::Deserialize;

use crate::name::MAX_NAME_BYTES;

pub const SERVICE: &str = "kinesisanalytics";
const MAX_PAGE_ITEMS: usize = 50;

pub fn arn(call: &Call, name: &str) -> String {
    call.location.arn(SERVICE, format_args!("application/{name}"))
}

/// Authorizes the call on an application.
pub fn authorize(call: &Call, name: &str) -> Result<(), Error> {
    validate::name("applicationName", name, MAX_NAME_BYTES)?;
    authorize_arn(call, &arn(call, name))
}

pub fn authorize_arn(call: &Call, arn: &str) -> Result<(), Error> {
    call.authorize(arn, (Operation::Alter, ResourceKind::Cluster, "kafka-cluster"))
}

pub fn aws_error(error: crate::Error) -> Error {
    match error {
        crate::Error::Invalid(message) => Error::invalid_argument(message),
        crate::Error::NotFound(message) => Error::not_found(message),
        crate::Error::Conflict(message) => Error::in_use(message),
        crate::Error::Failed(message) => Error::internal(message),
    }
}

pub fn one_of(field: &str, value: String, allowed: &[&str]) -> Result<String, Error> {
    if allowed.contains(&value.as_str()) {
        Ok(value)
    } else {
        Err(Error::invalid_argument(format!("{field} must be {}.", allowed.join(" or "))))
    }
}

pub fn refuse(is_given: bool, field: &str, remedy: &str) -> Result<(), Error> {
    if is_given { Err(Error::invalid_argument(format!("{field} is not supported; {remedy}."))) } else { Ok(()) }
}

pub fn timestamp(ms: u64) -> Timestamp {
    Timestamp(i64::try_from(ms).unwrap_or(i64::MAX))
}

/// Checks the creation time that guards a deletion. Some SDKs send whole seconds.
pub fn check_created(field: &str, given: Timestamp, created_ms: u64) -> crate::Result<()> {
    if given.seconds() == timestamp(created_ms).seconds() {
        Ok(())
    } else {
        Err(crate::Error::Invalid(format!("{field} is not the resource's creation time; describe it first")))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Page {
    limit: Option<usize>,
    next_token: Option<String>,
}

impl Page {
    /// Returns a page and the next token. `key` must grow along `items`.
    pub fn of<T>(&self, items: Vec<T>, key: impl Fn(&T) -> String) -> Result<(Vec<T>, Option<String>), Error> {
        let limit = validate::number("limit", self.limit.unwrap_or(MAX_PAGE_ITEMS), 1..=MAX_PAGE_ITEMS)?;
        let later = items.into_iter().filter(|item| self.next_token.as_ref().is_none_or(|token| key(item) > *token));
        let (page, has_more) = paging::page(later, limit);
        let token = page.last().filter(|_| has_more).map(&key);
        Ok((page, token))
    }
}

/// A key for [`Page::of`] that lists higher numbers first.
pub fn newest_first(number: u64) -> String {
    format!("{:020}", u64::MAX - number)
}
