//! DescribeUserScramCredentials (KIP-554, `ScramImage.describe`): each user's mechanisms and iterations, without
//! secrets.

use std::collections::BTreeMap;
use std::future::ready;

use millrace_metadata::error::ErrorCode;
use millrace_metadata::scram::{ScramUsers, UserCredentials};
use millrace_wire::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use millrace_wire::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};

use crate::convert::text;
use crate::{NodeCx, Response};

const DUPLICATE_USER: &str = "Cannot describe SCRAM credentials for the same user twice in a single request: ";
const UNKNOWN_USER: &str = "Attempt to describe a user credential that does not exist: ";

/// An empty or null user list selects all users.
pub fn handle(
    cx: NodeCx,
    request: DescribeUserScramCredentialsRequest,
) -> impl Future<Output = Response<DescribeUserScramCredentialsResponse>> + Send + 'static {
    let image = cx.node().image();
    let mut requested: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *requested.entry(&user.name).or_default() += 1;
    }
    let results = if requested.is_empty() {
        image.scram().iter().map(|(name, credentials)| succeeded(name, credentials)).collect()
    } else {
        requested.into_iter().map(|(name, count)| describe_user(image.scram(), name, count)).collect()
    };
    ready(Response::Send(DescribeUserScramCredentialsResponse::default().with_results(results)))
}

fn describe_user(users: &ScramUsers, name: &str, count: usize) -> DescribeUserScramCredentialsResult {
    let failed = |code: ErrorCode, reason: &str| {
        DescribeUserScramCredentialsResult::default()
            .with_user(text(name))
            .with_error_code(code.code())
            .with_error_message(Some(text(&format!("{reason}{name}"))))
    };
    match users.of(name) {
        _ if count > 1 => failed(ErrorCode::DuplicateResource, DUPLICATE_USER),
        Some(credentials) => succeeded(name, credentials),
        None => failed(ErrorCode::ResourceNotFound, UNKNOWN_USER),
    }
}

fn succeeded(name: &str, credentials: &UserCredentials) -> DescribeUserScramCredentialsResult {
    let info = credentials.iter().map(|(mechanism, credential)| {
        CredentialInfo::default().with_mechanism(mechanism.code()).with_iterations(credential.iterations)
    });
    DescribeUserScramCredentialsResult::default().with_user(text(name)).with_credential_infos(info.collect())
}

pub fn refuse(
    _: &DescribeUserScramCredentialsRequest,
    _: i16,
    error: ErrorCode,
) -> DescribeUserScramCredentialsResponse {
    DescribeUserScramCredentialsResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(error.default_message())))
}
