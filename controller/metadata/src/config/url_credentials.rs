//! Hides the credentials in a setting that is a URL.

use std::borrow::Cow;

pub(super) const HIDDEN: &str = "[hidden]";

/// Hides a URL's password, a user name that stands alone, and its query. The URL need not be valid.
pub fn hide_url_credentials(value: &str) -> Cow<'_, str> {
    let Some((scheme, rest)) = value.split_once("://").filter(|(_, rest)| rest.contains(['@', '?'])) else {
        return value.into();
    };

    // The last `@`, because people do not escape their passwords.
    let (credentials, address) = match rest.rsplit_once('@') {
        Some((user_info, _)) if user_info.contains('?') => return format!("{scheme}://{HIDDEN}").into(),
        Some((user_info, address)) => {
            let user = user_info.find(':').map_or("", |colon| &user_info[..=colon]);
            (format!("{user}{HIDDEN}@"), address)
        }
        None => (String::new(), rest),
    };

    match address.split_once('?') {
        Some((address, _)) => format!("{scheme}://{credentials}{address}?{HIDDEN}").into(),
        None => format!("{scheme}://{credentials}{address}").into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_credentials_are_hidden() {
        for (value, shown) in [
            ("http://u:pw@host:9200/a", "http://u:[hidden]@host:9200/a"),
            ("http://u:p/w@x@host", "http://u:[hidden]@host"),
            ("http://u:p?w@host", "http://[hidden]"),
            ("https://token@host/?key=pw", "https://[hidden]@host/?[hidden]"),
            ("SSL://a:1,PLAINTEXT://b:2", "SSL://a:1,PLAINTEXT://b:2"),
            ("1@a:9093,2@b:9093", "1@a:9093,2@b:9093"),
        ] {
            assert_eq!(hide_url_credentials(value), shown);
        }
    }
}
