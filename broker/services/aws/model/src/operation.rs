//! What a client needs to know of an operation.

use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// JSON 1.1: the value of `X-Amz-Target`.
    Target(&'static str),
    /// The path has labels such as `{clusterArn}`.
    Rest { method: &'static str, path: &'static str },
}

/// The input of an operation.
pub trait Operation: Serialize {
    type Output: DeserializeOwned;

    /// The service in a signature's scope.
    const SIGNING_NAME: &'static str;
    const ROUTE: Route;
}
