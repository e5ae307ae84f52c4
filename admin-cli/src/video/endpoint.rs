//! Signed requests to the Kinesis Video API.

use std::time::Duration;

use clap::Args;
use millrace_aws_client::{Client, Error as CallError, Request};
use millrace_aws_model::Operation;
use millrace_http_client as http;
use reqwest::{Response, Url};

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
    pub client: Client,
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

        let invalid = |why: String| Error::usage(why, "Check AWS_CA_BUNDLE.");
        let tls =
            http::tls_for(&url, variable("AWS_CA_BUNDLE").as_deref()).map_err(|error| invalid(error.to_string()))?;
        let http = http::direct(tls).connect_timeout(CONNECT_TIMEOUT).read_timeout(READ_TIMEOUT).build();
        let http = http.map_err(|error| invalid(error.to_string()))?;
        Ok(Endpoint { client: Client::new(http, url, credentials) })
    }
}

/// For an error after the response has begun.
pub fn disconnected(error: &reqwest::Error) -> Error {
    Error::failed(format!("the connection to the broker failed: {}", http::root_cause(error)), "")
}

impl Endpoint {
    pub async fn send(&self, request: Request) -> Result<Response, Error> {
        self.client.send(request).await.map_err(|error| self.explain(&error))
    }

    pub async fn call<O: Operation>(&self, input: &O) -> Result<O::Output, Error> {
        self.client.call(input).await.map_err(|error| self.explain(&error))
    }

    pub fn explain(&self, error: &CallError) -> Error {
        let server = self.client.url().to_string();
        let why = match error {
            CallError::Status(status) => format!("{}: the server is not an AWS listener", status.as_u16()),
            error => visible(error.to_string()),
        };

        match error {
            CallError::InvalidUrl => Error::usage("--endpoint-url is not a valid URL", ""),
            CallError::InvalidCredentials => Error::usage("an AWS_* variable contains a control character", ""),
            CallError::Disconnected(cause) => disconnected(cause),
            CallError::NoResponse(_) => {
                let remedy = "Check that --endpoint-url or AWS_ENDPOINT_URL is an address of a broker's aws.listeners.";
                Error::Handshake { server, why, remedy: remedy.to_owned(), exit: Exit::Unreachable }
            }
            _ if error.is_denial() => {
                let remedy = "Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and their user's policy.";
                Error::Handshake { server, why, remedy: remedy.to_owned(), exit: Exit::NotPermitted }
            }
            CallError::Refused(_) | CallError::Status(_) | CallError::TooLarge(_) | CallError::Unexpected(_) => {
                Error::failed(why, "")
            }
        }
    }
}
