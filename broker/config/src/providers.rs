//! Kafka's built-in configuration providers (KIP-297, KIP-421, KIP-887, KIP-993). They replace
//! `${provider:key}` and `${provider:path:key}` in static settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use millrace_metadata::config::{list_items, properties};
use millrace_metadata::text::decode;
use regex::Regex;

use crate::error::ConfigError;
use crate::source::Setting;

const PROVIDERS: &str = "config.providers";
const PACKAGES: [&str; 2] = ["org.apache.kafka.common.config.provider.", "io.strimzi.kafka."];

type Values = BTreeMap<String, Setting>;

/// Removes the providers' own settings and returns them.
pub fn take_settings(values: &mut Values) -> Values {
    let is_own = |key: &str| key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    let own: Values;
    (own, *values) = std::mem::take(values).into_iter().partition(|(key, _)| is_own(key));
    own
}

/// Resolves the placeholders, and returns the keys that had one. Unlike Kafka, fails on a placeholder that its provider
/// cannot resolve: it would become a password.
pub fn resolve(
    values: &mut Values,
    own: &Values,
    variables: &BTreeMap<String, String>,
) -> Result<Vec<String>, ConfigError> {
    let names = own.get(PROVIDERS).map(|set| list_items(&set.value)).unwrap_or_default();
    let mut keys = Vec::new();
    for (key, set) in values {
        let mut resolved = String::new();
        let mut rest = &*set.value;
        while let Some((before, (placeholder, after))) =
            rest.split_once("${").and_then(|(a, b)| Some((a, b.split_once('}')?)))
        {
            let replacement = match placeholder.split_once(':').filter(|(name, _)| names.contains(name)) {
                None => Ok(format!("${{{placeholder}}}")),
                Some((name, reference)) => Provider { name, own, variables }.get(reference),
            };
            let failed =
                |why| ConfigError::Invalid(format!("{key} ({}): cannot resolve ${{{placeholder}}}: {why}", set.source));
            resolved.extend([before, &replacement.map_err(failed)?]);
            rest = after;
        }

        resolved += rest;
        if resolved != set.value {
            set.value = resolved.trim().to_owned();
            keys.push(key.clone());
        }
    }

    Ok(keys)
}

struct Provider<'a> {
    name: &'a str,
    own: &'a Values,
    variables: &'a BTreeMap<String, String>,
}

impl Provider<'_> {
    fn setting(&self, suffix: &str) -> Option<&str> {
        self.own
            .get(&format!("{PROVIDERS}.{}.{suffix}", self.name))
            .map(|set| &*set.value)
            .filter(|value| !value.is_empty())
    }

    fn get(&self, reference: &str) -> Result<String, String> {
        let class = self.setting("class").ok_or_else(|| format!("set {PROVIDERS}.{}.class", self.name))?;
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));
        match PACKAGES.iter().find_map(|package| class.strip_prefix(package)) {
            Some("EnvVarConfigProvider") => self.variable(key),
            Some("FileConfigProvider") => {
                let entries = properties::parse(&self.read(path.as_ref())?)?;
                entries
                    .into_iter()
                    .rfind(|entry| entry.key == key)
                    .map(|entry| entry.value)
                    .ok_or_else(|| format!("{path} has no such key"))
            }
            Some("DirectoryConfigProvider") if !key.contains('/') => self.read(&Path::new(path).join(key)),
            Some("DirectoryConfigProvider") => Err("the key must be a file name".to_owned()),
            _ => Err(format!("{class} is not one of Kafka's own providers; put the value into a file or a variable")),
        }
    }

    fn variable(&self, name: &str) -> Result<String, String> {
        if let Some(pattern) = self.setting("param.allowlist.pattern") {
            let allowed =
                Regex::new(&format!("^(?:{pattern})$")).map_err(|_| "allowlist.pattern is not a regular expression")?;
            if !allowed.is_match(name) {
                return Err("allowlist.pattern does not match the variable".to_owned());
            }
        }
        self.variables.get(name).cloned().ok_or_else(|| "the environment variable is not set".to_owned())
    }

    fn read(&self, path: &Path) -> Result<String, String> {
        let failed = |error| format!("{}: {error}", path.display());
        let real: PathBuf = path.canonicalize().map_err(failed)?;
        let contains = |allowed: &str| Path::new(allowed).canonicalize().is_ok_and(|allowed| real.starts_with(allowed));
        if self.setting("param.allowed.paths").is_some_and(|allowed| !list_items(allowed).into_iter().any(contains)) {
            return Err(format!("{} is outside allowed.paths", path.display()));
        }
        std::fs::read(&real).map(|bytes| decode(&bytes)).map_err(failed)
    }
}
