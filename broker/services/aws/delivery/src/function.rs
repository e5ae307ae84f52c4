//! Lambda's Invoke API, at `aws.lambda.endpoint`.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use millrace_client::admin::status_text::MappingCode;
use parking_lot::Mutex;
use percent_encoding::utf8_percent_encode;
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::failure::Failure;
use crate::outbound::{Outbound, RESERVED, Request, Response, Trust, headers};
use crate::settings::{Settings, join};

/// Lambda's limit for a request and for a response.
pub const MAX_PAYLOAD_BYTES: usize = 6 * 1024 * 1024;
/// No AWS account has this id, and emulators know their functions only by name.
const PLACEHOLDER_ACCOUNT: &str = "000000000000";
const RESPONSE_TOO_LARGE: &str = "Lambda.ResponseTooLarge";
const EMULATOR_TIMEOUT_MESSAGE: &[u8] = b"Task timed out after ";
const ERROR_MEMBERS: [&str; 6] = ["errorType", "errorMessage", "trace", "stackTrace", "requestId", "cause"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    pub arn: String,
    pub name: String,
    /// The name or ARN in the path.
    target: String,
    qualifier: Option<String>,
}

pub enum InvokeError {
    /// The function ran and failed.
    Function(Failure),
    /// The function may not have run.
    Request(Failure),
}

impl From<InvokeError> for Failure {
    fn from(error: InvokeError) -> Failure {
        match error {
            InvokeError::Function(failure) | InvokeError::Request(failure) => failure,
        }
    }
}

impl Function {
    /// `None` unless the text is `arn:aws:lambda:<region>:<account>:function:<name>[:<version>]`.
    pub fn parse(arn: &str) -> Option<Function> {
        let is_valid = |text: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_$.".contains(c);
            !text.starts_with('.') && !text.is_empty() && text.chars().all(is_allowed)
        };
        let (account, name, qualifier) = match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "lambda", _, account, "function", name] if is_valid(name) => (account, name, None),
            ["arn", _, "lambda", _, account, "function", name, qualifier] if is_valid(name) && is_valid(qualifier) => {
                (account, name, Some(qualifier.to_owned()))
            }
            _ => return None,
        };

        // A name alone selects a function in the account and region of the broker's keys.
        let unqualified = qualifier.as_ref().map_or(arn, |qualifier| &arn[..arn.len() - qualifier.len() - 1]);
        let target = if ["", PLACEHOLDER_ACCOUNT].contains(&account) { name } else { unqualified };
        Some(Function { arn: arn.to_owned(), name: name.to_owned(), target: target.to_owned(), qualifier })
    }

    /// Names the function without its account, because the ARN is one that this cluster made up.
    #[must_use]
    pub fn by_name(self) -> Function {
        Function { target: self.name.clone(), ..self }
    }

    /// `None` without `aws.lambda.endpoint`.
    pub fn url(&self, settings: &Settings) -> Option<Url> {
        let path = format!("/2015-03-31/functions/{}/invocations", utf8_percent_encode(&self.target, RESERVED));
        let mut url = join(settings.lambda_endpoint.as_ref()?, &path);
        if let Some(qualifier) = &self.qualifier {
            url.query_pairs_mut().append_pair("Qualifier", qualifier);
        }
        Some(url)
    }
}

/// The invocations of one broker.
pub struct Invoker {
    outbound: Arc<Outbound>,
    /// By function name, while an invocation runs or waits.
    slots: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// The right to run one invocation of a function.
pub struct Slot<'a> {
    outbound: &'a Outbound,
    function: &'a Function,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Invoker {
    pub fn new(outbound: Arc<Outbound>) -> Invoker {
        Invoker { outbound, slots: Mutex::default() }
    }

    /// Waits until fewer than `aws.lambda.max.concurrency` invocations of the function are in flight.
    pub async fn slot<'a>(&'a self, function: &'a Function) -> Slot<'a> {
        let permit = self.semaphore(&function.name).acquire_owned().await;
        Slot { outbound: &self.outbound, function, _permit: permit.ok() }
    }

    fn semaphore(&self, name: &str) -> Arc<Semaphore> {
        let mut slots = self.slots.lock();
        if let Some(semaphore) = slots.get(name).and_then(Weak::upgrade) {
            return semaphore;
        }

        let semaphore = Arc::new(Semaphore::new(self.outbound.settings.lambda_concurrency));
        slots.retain(|_, semaphore| semaphore.strong_count() > 0);
        slots.insert(name.to_owned(), Arc::downgrade(&semaphore));
        semaphore
    }
}

impl Slot<'_> {
    /// Returns what the function returned.
    pub async fn invoke(self, event: Bytes, timeout: Duration) -> Result<Vec<u8>, InvokeError> {
        let response = match self.send(event, timeout).await {
            Ok(response) => response,
            Err(failure) if failure.code == RESPONSE_TOO_LARGE.into() => return Err(InvokeError::Function(failure)),
            Err(failure) => return Err(InvokeError::Request(failure)),
        };

        if is_function_error(&response) {
            let cause = match response.json() {
                RuntimeError { error_type: Some(kind), error_message: Some(text) } => format!("{kind}: {text}"),
                _ => String::from_utf8_lossy(&response.body).into_owned(),
            };
            let message = format!("the function failed: {}", response.quote(&cause));
            return Err(InvokeError::Function(Failure::new(MappingCode::FunctionError, message)));
        }
        if response.status != StatusCode::OK {
            let message = format!("for the function {}, Lambda returned {}", self.function.target, response.summary());
            return Err(InvokeError::Request(Failure::new("Lambda.InvokeFailed", message)));
        }
        Ok(response.body)
    }

    async fn send(&self, body: Bytes, timeout: Duration) -> Result<Response, Failure> {
        if body.len() > MAX_PAYLOAD_BYTES {
            let message = format!("the request has {} bytes, and Lambda accepts {MAX_PAYLOAD_BYTES}", body.len());
            return Err(Failure::permanent("Lambda.InvokeLimitExceeded", message));
        }

        let not_configured =
            || Failure::permanent("Lambda.NotConfigured", "the broker setting aws.lambda.endpoint is missing");
        let headers = headers(&[("content-type", "application/json"), ("x-amz-invocation-type", "RequestResponse")]);
        let request = Request {
            service: "Lambda",
            url: self.function.url(&self.outbound.settings).ok_or_else(not_configured)?,
            trust: Trust::Operator("lambda"),
            headers: headers.map_err(Failure::internal)?,
            body,
            timeout,
            max_response_bytes: MAX_PAYLOAD_BYTES,
        };
        self.outbound.post(request).await
    }
}

/// What a runtime reports for a handler that failed, or the emulator for a runtime that exited.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RuntimeError {
    error_type: Option<String>,
    error_message: Option<String>,
}

/// AWS's runtime interface emulator sets neither header, and reports an error or a timeout only in the body.
fn is_function_error(response: &Response) -> bool {
    match response.status {
        StatusCode::OK if response.headers.contains_key("x-amz-function-error") => true,
        StatusCode::OK | StatusCode::BAD_GATEWAY => {
            !response.headers.contains_key("x-amz-executed-version") && has_error_body(response)
        }
        _ => false,
    }
}

/// The members' values are not parsed, because a runtime can write half of a surrogate pair.
fn has_error_body(response: &Response) -> bool {
    if !response.body.trim_ascii_start().starts_with(b"{") {
        return response.body.starts_with(EMULATOR_TIMEOUT_MESSAGE);
    }

    // Python writes these words into an ordinary result.
    let json = String::from_utf8_lossy(&response.body).replace("NaN", "0").replace("Infinity", "0");
    let Ok(members) = serde_json::from_str::<HashMap<String, Option<IgnoredAny>>>(&json) else {
        return !json.trim_end().ends_with('}')
            || json.contains(r#""errorType""#)
            || json.contains(r#""errorMessage""#);
    };

    let [kind, message, trace, stack] =
        ["errorType", "errorMessage", "trace", "stackTrace"].map(|name| matches!(members.get(name), Some(Some(_))));
    let is_only_error = members.keys().all(|name| ERROR_MEMBERS.contains(&name.as_str()));
    (kind && (message || is_only_error)) || ((kind || message) && (trace || stack))
}
