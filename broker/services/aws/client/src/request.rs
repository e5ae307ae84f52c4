//! A request before it is signed.

use millrace_aws_model::{Operation, Route};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Body, Method};

pub struct Request {
    pub signing_name: &'static str,
    pub method: Method,
    /// Follows the endpoint's URL, and may have a query.
    pub path: String,
    pub headers: HeaderMap,
    /// The signature of a streaming body covers only the headers.
    pub body: Body,
}

impl Request {
    pub fn new<O: Operation>(input: &O) -> Request {
        let body = match O::ROUTE {
            Route::Rest { method: "GET" | "DELETE", .. } => Vec::new(),
            // The model's types always serialize.
            _ => serde_json::to_vec(input).unwrap_or_default(),
        };
        Request::with_body(O::SIGNING_NAME, O::ROUTE, body.into())
    }

    pub fn with_body(signing_name: &'static str, route: Route, body: Body) -> Request {
        let mut headers = HeaderMap::new();
        match route {
            Route::Target(target) => {
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-amz-json-1.1"));
                headers.insert("x-amz-target", HeaderValue::from_static(target));
                Request { signing_name, method: Method::POST, path: String::new(), headers, body }
            }
            Route::Rest { method, path } => {
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                Request { signing_name, method: method.parse().unwrap_or_default(), path: path.into(), headers, body }
            }
        }
    }

    /// Fills the next label of the path.
    #[must_use]
    pub fn label(mut self, value: &str) -> Request {
        if let Some(start) = self.path.find('{')
            && let Some(end) = self.path.find('}')
        {
            self.path.replace_range(start..=end, &encode(value));
        }
        self
    }

    #[must_use]
    pub fn query(mut self, name: &str, value: &str) -> Request {
        let separator = if self.path.contains('?') { '&' } else { '?' };
        self.path += &format!("{separator}{name}={}", encode(value));
        self
    }
}

/// Percent-encodes a path segment or a query value.
pub fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
