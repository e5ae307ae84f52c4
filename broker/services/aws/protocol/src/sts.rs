//! STS's GetCallerIdentity, with which Terraform and the KPL learn their account.

use std::sync::Arc;

use crate::api::{Api, Service};
use crate::call::Call;
use crate::error::Error;
use crate::operation;
use crate::query_protocol::{STS, element};
use crate::response::Response;

const MAX_BODY_BYTES: usize = 16 << 10;

static API: Api<()> = Api {
    signing_name: STS.signing_name,
    target_prefix: "",
    operations: &[
        operation!("GetCallerIdentity", caller_identity).route("POST /").max_body(MAX_BODY_BYTES),
        operation!("GetCallerIdentity", caller_identity).route("GET /").max_body(0),
    ],
};

pub(crate) fn service() -> Service {
    API.serve(&Arc::new(()))
}

/// As in AWS, it needs no permission.
async fn caller_identity(_: Arc<()>, call: Call) -> Result<Response, Error> {
    let query = call.request.uri.query().unwrap_or_default();
    let mut parameters = form_urlencoded::parse(&call.body).chain(form_urlencoded::parse(query.as_bytes()));
    let action = parameters.find(|(name, _)| name == "Action").unwrap_or_default().1;
    if action != call.operation {
        let why =
            format!("Of STS, only GetCallerIdentity is served. Instead of {action:.40}, use an access key directly.");
        return Err(Error::new("InvalidAction", why));
    }

    let account = &call.location.account;
    let user = call.principal.as_iam();
    let resource = user.map_or_else(|| "root".to_owned(), |name| format!("user/{name}"));
    let result = [
        element("Arn", &format!("arn:aws:iam::{account}:{resource}")),
        element("UserId", user.unwrap_or(account)),
        element("Account", account),
    ];

    let result = format!("<GetCallerIdentityResult>{}</GetCallerIdentityResult>", result.concat());
    Ok(STS.document("GetCallerIdentityResponse", &result))
}
