//! AlterUserScramCredentials (KIP-554): the client sends a salted password, and what is kept of it is computed here, so
//! that it goes no further.

use std::collections::BTreeSet;
use std::future::Future;

use millrace_metadata::command::{Command, Reply, ScramDeletion, ScramUpsertion};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::scram::{ScramCredential, ScramMechanism};
use millrace_security::sasl::credential;
use millrace_wire::kp::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use millrace_wire::kp::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use millrace_wire::kp::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use crate::convert::{error_fields, text};
use crate::{Answer, Cx};

type Results = Vec<(String, Result<(), ApiError>)>;

/// Has the controller change the users.
pub fn handle(
    cx: Cx,
    request: AlterUserScramCredentialsRequest,
) -> impl Future<Output = Answer<AlterUserScramCredentialsResponse>> + Send + 'static {
    async move {
        let deletion = |d: &ScramCredentialDeletion| ScramDeletion { name: d.name.to_string(), mechanism: d.mechanism };
        let deletions = request.deletions.iter().map(deletion).collect();
        let upsertions = request.upsertions.iter().map(upsertion).collect();
        Answer::Send(answer(match cx.broker.submit_and_serve(Command::AlterScram { deletions, upsertions }).await {
            Ok(Reply::AlterScram(results)) => results,
            Ok(_) => for_all(&request, &ErrorCode::UnknownServerError.into()),
            Err(error) => for_all(&request, &error),
        }))
    }
}

/// Of a mechanism that nobody knows the controller refuses whatever it is.
fn upsertion(asked: &ScramCredentialUpsertion) -> ScramUpsertion {
    let (salt, iterations) = (&asked.salt[..], asked.iterations);
    let credential = match ScramMechanism::from_code(asked.mechanism) {
        Some(mechanism) => credential(mechanism, &asked.salted_password, salt, iterations),
        None => ScramCredential { salt: salt.into(), stored_key: [].into(), server_key: [].into(), iterations },
    };
    ScramUpsertion { name: asked.name.to_string(), mechanism: asked.mechanism, credential }
}

fn for_all(request: &AlterUserScramCredentialsRequest, error: &ApiError) -> Results {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let names: BTreeSet<_> = deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    names.into_iter().map(|name| (name.to_string(), Err(error.clone()))).collect()
}

fn answer(results: Results) -> AlterUserScramCredentialsResponse {
    let one = |(name, result): (String, Result<(), ApiError>)| {
        let mut out = AlterUserScramCredentialsResult::default().with_user(text(&name));
        (out.error_code, out.error_message) = error_fields(&result);
        out
    };
    AlterUserScramCredentialsResponse::default().with_results(results.into_iter().map(one).collect())
}

/// Answers with the error for each user.
pub fn refuse(
    request: &AlterUserScramCredentialsRequest,
    _: i16,
    error: ErrorCode,
) -> AlterUserScramCredentialsResponse {
    answer(for_all(request, &error.into()))
}
