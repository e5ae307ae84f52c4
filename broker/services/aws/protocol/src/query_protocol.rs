//! AWS's query protocol, which takes forms and returns XML. STS uses it, and so do older clients of CloudWatch.

use http::HeaderMap;

use crate::encoding::Encoding;
use crate::error::Error;
use crate::response::{Response, full, response, status_code};

pub const STS: Service = Service { signing_name: "sts", namespace: "https://sts.amazonaws.com/doc/2011-06-15/" };
pub const CLOUDWATCH: Service =
    Service { signing_name: "monitoring", namespace: "http://monitoring.amazonaws.com/doc/2010-08-01/" };
const CONTENT_TYPE: &str = "text/xml";

#[derive(Clone, Copy)]
pub struct Service {
    pub signing_name: &'static str,
    namespace: &'static str,
}

/// For a request to one of these services.
pub(crate) fn is_form(headers: &HeaderMap) -> bool {
    Encoding::of(headers) == Encoding::RestJson
}

impl Service {
    pub(crate) fn named(signing_name: &str) -> Option<Service> {
        [STS, CLOUDWATCH].into_iter().find(|service| service.signing_name == signing_name)
    }

    /// `content` is XML.
    pub fn document(self, root: &str, content: &str) -> Response {
        let namespace = self.namespace;
        response(CONTENT_TYPE, full(format!(r#"<{root} xmlns="{namespace}">{content}</{root}>"#).into()))
    }

    pub(crate) fn error_response(self, error: &Error) -> Response {
        let kind = if error.status < 500 { "Sender" } else { "Receiver" };
        let code = match error.code {
            "InvalidSignatureException" => "SignatureDoesNotMatch",
            "UnrecognizedClientException" => "InvalidClientTokenId",
            "TooManyRequestsException" => "Throttling",
            "ValidationException" => "ValidationError",
            other => other.trim_end_matches("Exception"),
        };

        let members = [element("Type", kind), element("Code", code), element("Message", &error.message)];
        let mut response = self.document("ErrorResponse", &format!("<Error>{}</Error>", members.concat()));
        *response.status_mut() = status_code(error.status);
        response
    }
}

/// XML cannot hold control characters.
pub(crate) fn element(name: &str, text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace(char::is_control, " ");
    format!("<{name}>{escaped}</{name}>")
}
