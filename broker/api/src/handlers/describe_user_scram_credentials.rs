//! DescribeUserScramCredentials (KIP-554, `ScramImage.describe`): which mechanisms users have, and nothing secret.

use std::collections::BTreeMap;
use std::future::{Future, ready};

use millrace_metadata::error::ErrorCode;
use millrace_metadata::scram::{CredentialsOfUser, ScramUsers};
use millrace_wire::kp::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use millrace_wire::kp::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};

use crate::convert::text;
use crate::{Answer, Cx};

const TWICE: &str = "Cannot describe SCRAM credentials for the same user twice in a single request: ";
const UNKNOWN: &str = "Attempt to describe a user credential that does not exist: ";

/// Answers from the metadata; without names, for every user.
pub fn handle(
    cx: Cx,
    request: DescribeUserScramCredentialsRequest,
) -> impl Future<Output = Answer<DescribeUserScramCredentialsResponse>> + Send + 'static {
    let image = cx.broker.image();
    let mut asked: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *asked.entry(&user.name).or_default() += 1;
    }
    let results = if asked.is_empty() {
        image.scram().iter().map(|(name, credentials)| known(name, credentials)).collect()
    } else {
        asked.into_iter().map(|(name, times)| one(image.scram(), name, times)).collect()
    };
    ready(Answer::Send(DescribeUserScramCredentialsResponse::default().with_results(results)))
}

fn one(users: &ScramUsers, name: &str, times: usize) -> DescribeUserScramCredentialsResult {
    let failed = |code: ErrorCode, why: &str| {
        DescribeUserScramCredentialsResult::default()
            .with_user(text(name))
            .with_error_code(code.code())
            .with_error_message(Some(text(&format!("{why}{name}"))))
    };
    match users.of(name) {
        _ if times > 1 => failed(ErrorCode::DuplicateResource, TWICE),
        Some(credentials) => known(name, credentials),
        None => failed(ErrorCode::ResourceNotFound, UNKNOWN),
    }
}

fn known(name: &str, credentials: &CredentialsOfUser) -> DescribeUserScramCredentialsResult {
    let info = credentials.iter().map(|(mechanism, credential)| {
        CredentialInfo::default().with_mechanism(mechanism.code()).with_iterations(credential.iterations)
    });
    DescribeUserScramCredentialsResult::default().with_user(text(name)).with_credential_infos(info.collect())
}

/// Answers with the error alone.
pub fn refuse(
    _: &DescribeUserScramCredentialsRequest,
    _: i16,
    error: ErrorCode,
) -> DescribeUserScramCredentialsResponse {
    DescribeUserScramCredentialsResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(error.default_message())))
}
