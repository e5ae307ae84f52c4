//! Hides the credentials of URLs. Brokers withhold secret settings, but earlier releases and Apache Kafka report a URL as
//! it is, and so may an error message.

use millrace_metadata::config::hide_url_credentials;
use serde_json::Value;

pub fn text(text: &str) -> String {
    let mut redacted = String::with_capacity(text.len());
    for word in text.split_inclusive(char::is_whitespace) {
        let trimmed = word.trim_end();
        redacted.push_str(&hide_url_credentials(trimmed));
        redacted.push_str(&word[trimmed.len()..]);
    }
    redacted
}

pub fn json(document: &str) -> String {
    match serde_json::from_str(document) {
        Ok(mut value) => {
            strings(&mut value);
            format!("{value:#}\n")
        }
        Err(_) => text(document),
    }
}

fn strings(value: &mut Value) {
    match value {
        // A setting that is a URL may have a space in its password.
        Value::String(url) if url.split_whitespace().next().is_some_and(|word| word.contains("://")) => {
            *url = hide_url_credentials(url).into_owned();
        }
        Value::String(string) => *string = text(string),
        Value::Array(items) => items.iter_mut().for_each(strings),
        Value::Object(fields) => fields.values_mut().for_each(strings),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn credentials_are_hidden_in_settings_and_messages() {
        let document = json!([{"value": "https://ann:se cret@host/a"}, "POST http://host/?key=secret failed\n", 7]);
        let expected = json!([{"value": "https://ann:[hidden]@host/a"}, "POST http://host/?[hidden] failed\n", 7]);
        assert_eq!(serde_json::from_str::<Value>(&super::json(&document.to_string())).unwrap(), expected);
    }
}
