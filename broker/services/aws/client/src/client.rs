//! Signs and sends requests to one endpoint.

use std::time::UNIX_EPOCH;

use millrace_aws_model::Operation;
use millrace_security::sigv4::{self, AwsCredentials, Unsigned};
use reqwest::{Response, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::{Error, Refusal};
use crate::request::Request;

const DEFAULT_MAX_RESPONSE_BYTES: usize = 1 << 30;

#[derive(Deserialize)]
struct ErrorBody {
    #[serde(rename = "__type")]
    code: String,
    #[serde(alias = "Message", default)]
    message: String,
}

pub struct Client {
    http: reqwest::Client,
    url: Url,
    credentials: Option<AwsCredentials>,
    signed_host: Option<String>,
    max_response_bytes: usize,
}

impl Client {
    /// Without credentials requests are not signed, which a broker without access keys accepts from its own machine.
    pub fn new(http: reqwest::Client, url: Url, credentials: Option<AwsCredentials>) -> Client {
        Client { http, url, credentials, signed_host: None, max_response_bytes: DEFAULT_MAX_RESPONSE_BYTES }
    }

    /// Signs requests for `host` instead of the URL's host.
    #[must_use]
    pub fn with_signed_host(self, host: String) -> Client {
        Client { signed_host: Some(host), ..self }
    }

    #[must_use]
    pub fn with_max_response_bytes(self, max_response_bytes: usize) -> Client {
        Client { max_response_bytes, ..self }
    }

    pub fn url(&self) -> &Url {
        &self.url
    }

    pub async fn call<O: Operation>(&self, input: &O) -> Result<O::Output, Error> {
        self.output(Request::new(input)).await
    }

    /// Sends a request, and parses the JSON of its response.
    pub async fn output<T: DeserializeOwned>(&self, request: Request) -> Result<T, Error> {
        let response = self.send(request).await?;
        let body = self.read(response).await?;
        serde_json::from_slice(&body).map_err(Error::Unexpected)
    }

    /// Returns a successful response as soon as it begins.
    pub async fn send(&self, mut request: Request) -> Result<Response, Error> {
        let url = if request.path.is_empty() {
            self.url.to_string()
        } else {
            format!("{}{}", self.url.as_str().trim_end_matches('/'), request.path)
        };
        self.sign(&url, &mut request)?;

        let sent = self.http.request(request.method, url).headers(request.headers).body(request.body).send().await;
        let response = sent.map_err(Error::NoResponse)?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }

        match serde_json::from_slice(&self.read(response).await?) {
            Ok(ErrorBody { code, message }) => Err(Error::Refused(Refusal { status, code, message })),
            Err(_) => Err(Error::Status(status)),
        }
    }

    fn sign(&self, url: &str, request: &mut Request) -> Result<(), Error> {
        let Some(credentials) = &self.credentials else { return Ok(()) };

        let uri = match &self.signed_host {
            Some(host) => url.replacen(self.url.authority(), host, 1).parse(),
            None => url.parse(),
        };
        let uri = uri.map_err(|_| Error::InvalidUrl)?;
        let body = request.body.as_bytes().unwrap_or_default();
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();

        let unsigned = Unsigned { method: &request.method, uri: &uri, headers: &mut request.headers, body };
        sigv4::sign_request(unsigned, credentials, request.signing_name, now).map_err(|_| Error::InvalidCredentials)
    }

    async fn read(&self, mut response: Response) -> Result<Vec<u8>, Error> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(Error::Disconnected)? {
            if body.len() + chunk.len() > self.max_response_bytes {
                return Err(Error::TooLarge(self.max_response_bytes));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}
