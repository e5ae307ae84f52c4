//! Signed requests to the Kinesis Video API.

use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use millrace_security::sasl::AwsCredentials;
use millrace_security::sigv4;
use reqwest::header::HeaderMap;
use reqwest::{Body, Method, Response, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::connection::aws_credentials;
use crate::error::{Error, Exit};
use crate::text::visible;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than a broker stays silent on an idle connection.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Selects the AWS listener.
#[derive(Debug, Args)]
pub struct EndpointOptions {
    /// An address of aws.listeners, such as http://localhost:4566; the keys come from the AWS_* variables
    #[arg(long, value_name = "URL", env = "AWS_ENDPOINT_URL", hide_env_values = true)]
    endpoint_url: Url,
}

pub struct Endpoint {
    url: Url,
    /// Without them requests are not signed, which a broker without access keys accepts from its own machine.
    credentials: Option<AwsCredentials>,
    http: reqwest::Client,
}

/// A response with an error status.
pub struct Refusal {
    pub code: String,
    pub error: Error,
}

impl EndpointOptions {
    pub fn connect(&self) -> Result<Endpoint, Error> {
        let url = self.endpoint_url.clone();
        if !matches!(url.scheme(), "http" | "https") {
            return Err(Error::usage("--endpoint-url must start with http:// or https://", ""));
        }

        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let credentials = variable("AWS_ACCESS_KEY_ID").map(|_| aws_credentials("", "")).transpose();
        let credentials = credentials.map_err(|why| Error::usage(why, ""))?;
        let http = millrace_agent::aws_http_client(&url, variable("AWS_CA_BUNDLE")).and_then(|builder| {
            builder
                .connect_timeout(CONNECT_TIMEOUT)
                .read_timeout(READ_TIMEOUT)
                .build()
                .map_err(|error| error.to_string())
        });
        Ok(Endpoint { url, credentials, http: http.map_err(|why| Error::usage(why, "Check AWS_CA_BUNDLE."))? })
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        refusal.error
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal { code: String::new(), error }
    }
}

fn cause(error: &reqwest::Error) -> String {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}

/// For an error after the response has begun.
pub fn disconnected(error: &reqwest::Error) -> Error {
    Error::failed(format!("the connection to the broker failed: {}", cause(error)), "")
}

impl Endpoint {
    /// The signature of a streaming body covers only the headers.
    pub async fn send(&self, path: &str, mut headers: HeaderMap, body: Body) -> Result<Response, Refusal> {
        let url = format!("{}/{path}", self.url.as_str().trim_end_matches('/'));
        if let Some(credentials) = &self.credentials {
            let uri = url.parse().map_err(|_| Error::usage("--endpoint-url is not a valid URL", ""))?;
            let signed = body.as_bytes().unwrap_or_default();
            let now = UNIX_EPOCH.elapsed().unwrap_or_default();
            sigv4::sign((credentials, "kinesisvideo"), (&Method::POST, &uri), &mut headers, signed, now)
                .map_err(|_| Error::usage("an AWS_* variable contains a control character", ""))?;
        }

        let sent = self.http.post(url).headers(headers).body(body).send().await;
        let response = sent.map_err(|error| Error::Handshake {
            server: self.url.to_string(),
            why: cause(&error),
            remedy: "Check that --endpoint-url or AWS_ENDPOINT_URL is an address of a broker's aws.listeners."
                .to_owned(),
            exit: Exit::Unreachable,
        })?;

        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }

        let body: Value = serde_json::from_slice(&response.bytes().await.unwrap_or_default()).unwrap_or_default();
        let code = body["__type"].as_str().unwrap_or(status.as_str()).to_owned();
        let what =
            visible(format!("{code}: {}", body["message"].as_str().unwrap_or("the server is not an AWS listener")));

        let error = if status.as_u16() == 403 || code == "AccessDeniedException" {
            Error::Handshake {
                server: self.url.to_string(),
                why: what,
                remedy: "Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and their user's policy.".to_owned(),
                exit: Exit::NotPermitted,
            }
        } else {
            Error::failed(what, "")
        };

        Err(Refusal { code, error })
    }

    pub async fn post(&self, path: &str, input: &Value) -> Result<Response, Refusal> {
        self.send(path, HeaderMap::new(), input.to_string().into()).await
    }

    pub async fn call<T: DeserializeOwned>(&self, path: &str, input: &Value) -> Result<T, Error> {
        let body = self.post(path, input).await?.bytes().await.map_err(|error| disconnected(&error))?;
        serde_json::from_slice(&body)
            .map_err(|error| Error::failed(visible(format!("unexpected response: {error}")), ""))
    }
}
