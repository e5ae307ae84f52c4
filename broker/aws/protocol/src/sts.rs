//! STS's GetCallerIdentity, with which Terraform and the KPL learn their account. STS takes forms, and returns XML.

use std::sync::Arc;

use http::StatusCode;

use crate::api::{Api, Service};
use crate::call::{Call, Response, full, response};
use crate::error::Error;
use crate::operation;

pub(crate) const SIGNING_NAME: &str = "sts";
const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
const CONTENT_TYPE: &str = "text/xml";
const MAX_BODY_BYTES: usize = 16 << 10;

static API: Api<()> = Api {
    signing_name: SIGNING_NAME,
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
    Ok(document("GetCallerIdentityResponse", &result))
}

pub(crate) fn error_response(error: &Error) -> Response {
    let kind = if error.status < 500 { "Sender" } else { "Receiver" };
    let code = match error.code {
        "InvalidSignatureException" => "SignatureDoesNotMatch",
        "UnrecognizedClientException" => "InvalidClientTokenId",
        "TooManyRequestsException" => "Throttling",
        other => other.trim_end_matches("Exception"),
    };

    let members = [element("Type", kind), element("Code", code), element("Message", &error.message)];
    let mut response = document("ErrorResponse", &format!("<Error>{}</Error>", members.concat()));
    *response.status_mut() = StatusCode::from_u16(error.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response
}

fn document(root: &str, content: &str) -> Response {
    response(CONTENT_TYPE, full(format!(r#"<{root} xmlns="{NAMESPACE}">{content}</{root}>"#).into()))
}

/// XML cannot hold control characters.
fn element(name: &str, text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace(char::is_control, " ");
    format!("<{name}>{escaped}</{name}>")
}
