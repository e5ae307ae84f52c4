//! AlterUserScramCredentials (KIP-554). The broker derives the stored keys from the salted password, so the password
//! never reaches the controller.

use std::collections::BTreeSet;

use millrace_metadata::command::{Command, Reply, ScramDeletion, ScramUpsertion};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::scram::{ScramCredential, ScramMechanism};
use millrace_security::sasl::credential;
use millrace_wire::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use millrace_wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use millrace_wire::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use crate::convert::{error_fields, text};
use crate::{NodeCx, Response};

type Results = Vec<(String, Result<(), ApiError>)>;

pub async fn handle(
    cx: NodeCx,
    request: AlterUserScramCredentialsRequest,
) -> Response<AlterUserScramCredentialsResponse> {
    let deletion = |d: &ScramCredentialDeletion| ScramDeletion { name: d.name.to_string(), mechanism: d.mechanism };
    let deletions = request.deletions.iter().map(deletion).collect();
    let upsertions = request.upsertions.iter().map(upsertion).collect();
    Response::Send(response(match cx.node().submit_and_apply(Command::AlterScram { deletions, upsertions }).await {
        Ok(Reply::AlterScram(results)) => results,
        Ok(_) => fail_all(&request, &ErrorCode::UnknownServerError.into()),
        Err(error) => fail_all(&request, &error),
    }))
}

/// An unknown mechanism gets empty keys; the controller rejects it.
fn upsertion(requested: &ScramCredentialUpsertion) -> ScramUpsertion {
    let salt = &requested.salt[..];
    let iterations = requested.iterations;
    let credential = match ScramMechanism::from_code(requested.mechanism) {
        Some(mechanism) => credential(mechanism, &requested.salted_password, salt, iterations),
        None => ScramCredential { salt: salt.into(), stored_key: [].into(), server_key: [].into(), iterations },
    };
    ScramUpsertion { name: requested.name.to_string(), mechanism: requested.mechanism, credential }
}

fn fail_all(request: &AlterUserScramCredentialsRequest, error: &ApiError) -> Results {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let names: BTreeSet<_> = deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    names.into_iter().map(|name| (name.to_string(), Err(error.clone()))).collect()
}

fn response(results: Results) -> AlterUserScramCredentialsResponse {
    let to_result = |(name, result): (String, Result<(), ApiError>)| {
        let mut out = AlterUserScramCredentialsResult::default().with_user(text(&name));
        (out.error_code, out.error_message) = error_fields(&result);
        out
    };
    AlterUserScramCredentialsResponse::default().with_results(results.into_iter().map(to_result).collect())
}

pub fn refuse(
    request: &AlterUserScramCredentialsRequest,
    _: i16,
    error: ErrorCode,
) -> AlterUserScramCredentialsResponse {
    response(fail_all(request, &error.into()))
}
