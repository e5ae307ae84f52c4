//! `console.*` settings.

use crate::listeners::Listener;
use crate::reader::Reader;

/// The name under which `listener.name.console.ssl.*` configures TLS on `http.listeners`.
pub const CONSOLE_LISTENER: &str = "CONSOLE";

/// First path segments of the other endpoints on `http.listeners`.
const RESERVED_SEGMENTS: [&str; 6] = ["debug", "livez", "metrics", "readyz", "startedz", "version"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleConfig {
    pub enabled: bool,
    pub read_only: bool,
    /// Starts with a slash, and does not end with one.
    pub path: String,
    /// In lower case, without ports.
    pub allowed_hosts: Vec<String>,
    /// The name of a broker listener, if one was chosen explicitly.
    pub listener: Option<String>,
}

pub(super) fn console(read: &Reader<'_>, listeners: &[Listener]) -> Result<ConsoleConfig, String> {
    let allowed_hosts: Vec<_> =
        read.list("console.allowed.hosts").iter().map(|host| host.to_ascii_lowercase()).collect();
    if let Some(bad) = allowed_hosts.iter().find(|host| !is_name(host)) {
        return Err(format!("console.allowed.hosts: {bad} is not a host name; omit the scheme, port and wildcards"));
    }

    let listener = read.optional("console.listener.name").map(|name| name.to_ascii_uppercase());
    // A controller-only node has no broker listener, even if a shared properties file names one.
    let is_unknown = |name: &&String| !listeners.is_empty() && listeners.iter().all(|known| known.name != **name);
    if let Some(name) = listener.as_ref().filter(is_unknown) {
        return Err(format!("console.listener.name={name}: listeners has no broker listener of that name"));
    }

    Ok(ConsoleConfig {
        enabled: read.flag("console.enable"),
        read_only: read.flag("console.read.only"),
        path: path(&read.text("console.path"))?,
        allowed_hosts,
        listener,
    })
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

fn path(text: &str) -> Result<String, String> {
    let path = text.strip_suffix('/').unwrap_or(text);
    let segments: Vec<_> = path.split('/').collect();
    match segments[..] {
        ["", first, ..] if RESERVED_SEGMENTS.contains(&first) => {
            Err(format!("console.path={text}: /{first} is another endpoint of http.listeners; choose another path"))
        }
        ["", _, ..] if segments[1..].iter().all(|segment| is_name(segment)) => Ok(path.to_owned()),
        _ => Err(format!("console.path={text}: must be a path such as /kafka/console, of letters, digits, - . and _")),
    }
}

/// Whether the console has a certificate of its own. The broker-wide one does not turn TLS on.
pub(super) fn has_tls(read: &Reader<'_>) -> bool {
    let is_set = |key: &&str| read.optional(&format!("listener.name.console.{key}")).is_some();
    read.flag("console.enable") && ["ssl.keystore.location", "ssl.keystore.key"].iter().any(is_set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_absolute_and_leave_other_endpoints_alone() {
        assert_eq!(path("/kafka/console/").as_deref(), Ok("/kafka/console"));
        for bad in ["", "/", "console", "//host", "/a/../b", "/a b", "/{id}", "/metrics", "/debug/console"] {
            assert!(path(bad).is_err(), "{bad}");
        }
    }
}
