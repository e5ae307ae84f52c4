//! Who may call: authentication of a request, and the region and account of its ARNs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use http::request::Parts;
use millrace_http::origin;
use millrace_security::iam::{AccessKeys, AuthenticatedKey};
use millrace_security::sigv4::{self, Authorization};
use millrace_security::{Authorizer, Principal};

use crate::error::Error;

const DEFAULT_REGION: &str = "us-east-1";
const DEFAULT_ACCOUNT: &str = "000000000000";
const MAX_REGION_LEN: usize = 32;
const KEY_FILE: &str = "sasl.aws.msk.iam.keys.location";

pub enum Authentication {
    /// Requests are signed with one of these keys.
    Keys(Arc<AccessKeys>),
    /// Any credentials pass, from programs on this machine.
    Loopback,
    /// The broker is secured, but has no keys to check a signature against.
    Nobody,
}

pub struct Access {
    pub authentication: Authentication,
    pub authorizer: Arc<Authorizer>,
    pub region: Option<String>,
    pub account: Option<String>,
}

/// The region and account in the ARNs of a response, and in those that policies are evaluated against.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    pub region: String,
    pub account: String,
}

impl Location {
    pub fn arn(&self, service: &str, resource: impl std::fmt::Display) -> String {
        format!("arn:aws:{service}:{}:{}:{resource}", self.region, self.account)
    }

    /// The resource part of an ARN of `service`. All regions and accounts name this cluster.
    pub fn resource<'a>(service: &str, arn: &'a str) -> Option<&'a str> {
        match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
            ["arn", _, found, _, _, resource] if found == service => Some(resource),
            _ => None,
        }
    }
}

impl Access {
    /// The checks that need no body.
    pub(crate) fn precheck(&self, request: &Parts, peer: IpAddr) -> Result<(), Error> {
        let denied =
            |why: &str| Err(Error::access_denied(format!("{why}; set {KEY_FILE} on the broker.")).with_status(403));
        match &self.authentication {
            Authentication::Keys(keys) => {
                let now = UNIX_EPOCH.elapsed().unwrap_or_default();
                Ok(Authorization::parse(&request.headers)?.precheck(keys, &request.headers, now)?)
            }
            Authentication::Nobody => denied("The broker requires authentication, and has no access keys"),
            Authentication::Loopback if !origin::is_local(request, peer) => {
                denied("Without access keys, only clients on the broker's machine are served")
            }
            Authentication::Loopback if is_from_browser(request) => {
                denied("Without access keys, browsers are not served")
            }
            Authentication::Loopback => Ok(()),
        }
    }

    /// The user whose key id the request names.
    pub(crate) fn claimed_principal(&self, request: &Parts) -> Option<Principal> {
        let Authentication::Keys(keys) = &self.authentication else { return None };
        keys.claimed_user(Authorization::parse(&request.headers).ok()?.key_id).map(|user| Principal::iam(&*user))
    }

    /// Must precede [`Access::authenticate`].
    pub(crate) fn key(&self, request: &Parts) -> Option<AuthenticatedKey> {
        let Authentication::Keys(keys) = &self.authentication else { return None };
        Authorization::parse(&request.headers).ok()?.key(keys)
    }

    /// Must follow [`Access::precheck`].
    pub(crate) fn authenticate(&self, request: &Parts, body: &[u8]) -> Result<Principal, Error> {
        self.verify(request, || sigv4::hash(body))
    }

    /// As [`Access::authenticate`], for a body that has not arrived. In place of its hash, the Java client signs the first
    /// literal, and the C client signs the hash of an empty body.
    pub(crate) fn authenticate_upload(&self, request: &Parts) -> Result<Principal, Error> {
        self.verify(request, || "STREAMING-AWS4-HMAC-SHA256-PAYLOAD".to_owned())
            .or_else(|_| self.verify(request, || "UNSIGNED-PAYLOAD".to_owned()))
            .or_else(|_| self.authenticate(request, &[]))
    }

    fn verify(&self, request: &Parts, payload_hash: impl FnOnce() -> String) -> Result<Principal, Error> {
        let Authentication::Keys(keys) = &self.authentication else { return Ok(Principal::anonymous()) };
        let Parts { method, uri, headers, .. } = request;
        let signed = sigv4::Request { method, uri, headers, payload_hash: &payload_hash() };
        Ok(Authorization::parse(headers)?.verify(keys, signed, UNIX_EPOCH.elapsed().unwrap_or_default())?)
    }

    /// `signed_region` counts only without policies, because a caller could otherwise choose an ARN that no Deny matches.
    pub fn location(&self, signed_region: Option<&str>) -> Location {
        let (of_file, uses_policies) = match &self.authentication {
            Authentication::Keys(keys) => (keys.location(), keys.uses_policies()),
            Authentication::Loopback | Authentication::Nobody => (None, false),
        };
        let (region, account) = of_file.unzip();
        let is_name = |region: &&str| {
            (1..=MAX_REGION_LEN).contains(&region.len())
                && region.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        };
        let signed = signed_region.filter(is_name).filter(|_| !uses_policies);
        Location {
            region: self.region.clone().or(region).unwrap_or_else(|| signed.unwrap_or(DEFAULT_REGION).to_owned()),
            account: self.account.clone().or(account).unwrap_or_else(|| DEFAULT_ACCOUNT.to_owned()),
        }
    }
}

fn is_from_browser(request: &Parts) -> bool {
    ["origin", "sec-fetch-site"].iter().any(|name| request.headers.contains_key(*name))
        || origin::may_be_rebound(request)
}
