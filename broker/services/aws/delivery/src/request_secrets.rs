//! The secrets of an outgoing request. A response may repeat them, and error messages quote responses.

use std::cmp::Reverse;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::HeaderMap;

const HEADERS: [&str; 3] = ["authorization", "x-amz-firehose-access-key", "x-amz-security-token"];
/// Masking a shorter value of a query, as in `v=1`, would only garble the message.
const MIN_QUERY_VALUE_BYTES: usize = 4;

/// The longest comes first, because one may contain another.
pub struct RequestSecrets(Vec<String>);

impl RequestSecrets {
    pub fn of(url: &Url, headers: &HeaderMap) -> RequestSecrets {
        let mut secrets = Vec::new();
        for value in HEADERS.into_iter().filter_map(|name| headers.get(name)) {
            secrets.push(String::from_utf8_lossy(value.as_bytes()).trim_start_matches("Splunk ").to_owned());
        }

        // The client sends these as a Basic header. A user name that stands alone is a token.
        if url.password().is_some() || !url.username().is_empty() {
            let login = format!("{}:{}", decode(url.username()), decode(url.password().unwrap_or_default()));
            secrets.push(STANDARD.encode(login));
            secrets.push(decode(url.password().unwrap_or(url.username())));
        }

        let query = url.query().unwrap_or_default();
        let raw_values = query.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value).to_owned());
        let decoded_values = url.query_pairs().map(|(_, value)| value.into_owned());
        secrets.extend(raw_values.chain(decoded_values).filter(|value| value.len() >= MIN_QUERY_VALUE_BYTES));
        secrets.extend([query.to_owned(), decode(query)]);

        secrets.retain(|secret| !secret.is_empty());
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        RequestSecrets(secrets)
    }

    pub fn mask(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "*"))
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
