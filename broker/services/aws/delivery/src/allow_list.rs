//! `aws.firehose.allowed.destinations`: the hosts that a delivery stream may name.

use reqwest::Url;

const SETTING: &str = "aws.firehose.allowed.destinations";

#[derive(Debug, Clone, PartialEq, Eq)]
enum Hosts {
    Any,
    /// Names that end with this text, which starts with a dot.
    Below(String),
    Exactly(String),
}

/// Patterns `host`, `*.domain` or `*`, each with an optional `:port`. An empty list allows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllowList(Vec<(Hosts, Option<u16>)>);

impl AllowList {
    /// # Errors
    /// Names the invalid pattern.
    pub fn parse<S: AsRef<str>>(patterns: &[S]) -> Result<AllowList, String> {
        let parse = |pattern: &S| {
            let pattern = pattern.as_ref().trim();
            parse_pattern(pattern).ok_or_else(|| {
                format!(
                    "{SETTING} has the invalid entry {pattern:?}; write host, *.domain or *, with an optional :port"
                )
            })
        };
        patterns.iter().map(parse).collect::<Result<_, _>>().map(AllowList)
    }

    /// Checks the host of the parsed URL, which is the one that a client connects to.
    pub fn check(&self, url: &Url) -> Result<(), String> {
        let host = url.host_str().unwrap_or_default();
        let port = url.port_or_known_default().unwrap_or_default();
        let matches = |(hosts, allowed_port): &(Hosts, Option<u16>)| {
            allowed_port.is_none_or(|allowed| allowed == port)
                && match hosts {
                    Hosts::Any => true,
                    Hosts::Below(domain) => url.domain().is_some_and(|name| name.ends_with(domain)),
                    Hosts::Exactly(name) => name == host,
                }
        };
        if self.0.iter().any(matches) {
            return Ok(());
        }
        Err(format!("{host}:{port} is not an allowed destination; an operator can add it to the setting {SETTING}"))
    }
}

fn parse_pattern(pattern: &str) -> Option<(Hosts, Option<u16>)> {
    let (host, port) = match pattern.rsplit_once(':').filter(|_| !pattern.ends_with(']')) {
        Some((host, "*")) => (host, None),
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (pattern, None),
    };
    let normalize = |host: &str| {
        let plain = !host.contains(['*', '/', '\\', '@', '?', '#']) && (host.ends_with(']') || !host.contains(':'));
        Some(Url::parse(&format!("http://{host}")).ok().filter(|_| plain)?.host_str()?.to_owned())
    };
    let hosts = match host.strip_prefix("*.") {
        _ if host == "*" => Hosts::Any,
        Some(domain) => Hosts::Below(format!(".{}", normalize(domain)?)),
        None => Hosts::Exactly(normalize(host)?),
    };
    Some((hosts, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_hosts_and_ports_pass() {
        let list = AllowList::parse(&["Logs.example:443", "*.corp.example", "[::1]:9200"]).unwrap();
        let allowed = |url: &str| list.check(&url.parse().unwrap()).is_ok();
        for url in ["https://LOGS.example/x", "http://a.b.corp.example:81", "http://[0::1]:9200"] {
            assert!(allowed(url), "{url}");
        }
        for url in [
            "http://logs.example",
            "https://logs.example.other.example",
            "https://logs.example@other.example",
            "https://other.example\\@logs.example",
            "https://notcorp.example",
            "https://corp.example",
            "http://[::1]:9201",
        ] {
            assert!(!allowed(url), "{url}");
        }
        assert!(AllowList::default().check(&"https://logs.example".parse().unwrap()).is_err());
    }

    #[test]
    fn invalid_patterns_are_refused() {
        for pattern in ["", "https://a.example", "a.example/path", "a:b", "a*.example", "::1", "a:1:2"] {
            assert!(AllowList::parse(&[pattern]).is_err(), "{pattern}");
        }
    }
}
