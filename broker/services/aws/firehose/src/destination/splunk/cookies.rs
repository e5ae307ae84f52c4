//! The cookies with which a load balancer sends an acknowledgment poll to the indexer that has the events.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use reqwest::header::{HeaderMap, HeaderValue, SET_COOKIE};

const MAX_COOKIES: usize = 16;
const MAX_COOKIE_BYTES: usize = 4096;

/// Those of one delivery stream and host, by name. Attributes are ignored.
#[derive(Default)]
pub struct Cookies(Mutex<BTreeMap<String, String>>);

impl Cookies {
    pub fn store(&self, response: &HeaderMap) {
        let mut cookies = self.0.lock();
        for header in response.get_all(SET_COOKIE) {
            let pair = header.to_str().ok().and_then(|text| text.split(';').next()).unwrap_or_default().trim();
            if let Some((name, _)) = pair.split_once('=')
                && pair.len() <= MAX_COOKIE_BYTES
                && (cookies.len() < MAX_COOKIES || cookies.contains_key(name))
            {
                cookies.insert(name.to_owned(), pair.to_owned());
            }
        }
    }

    /// The value of a request's `Cookie` header.
    pub fn header(&self) -> Option<HeaderValue> {
        let pairs: Vec<String> = self.0.lock().values().cloned().collect();
        HeaderValue::from_str(&pairs.join("; ")).ok().filter(|_| !pairs.is_empty())
    }
}
