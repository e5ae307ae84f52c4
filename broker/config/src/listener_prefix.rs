//! Detects TLS and SASL settings that a listener lacks because its name is misspelled in `listener.name.<name>.`.

use crate::listeners::Protocol;
use crate::settings::{Settings, Source};

/// Names that differ in more characters are taken to be those of different listeners.
const MAX_TYPOS: usize = 2;

/// `declared` has every listener name that the settings define, including those of other nodes. `own` has this node's
/// listeners. A setting for any other unknown listener is only reported, because it may be left from a removed one.
pub(super) fn check(settings: &Settings, declared: &[&str], own: &[(String, Protocol)]) -> Result<(), String> {
    for (key, set) in settings.iter().filter(|(_, set)| !matches!(set.source, Source::Revision(_))) {
        let Some((name, setting)) = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) else {
            continue;
        };
        if declared.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            continue;
        }

        let applies = |protocol: Protocol| {
            if setting.starts_with("ssl.") {
                protocol.has_tls()
            } else {
                protocol.has_sasl() && (setting.contains("sasl.") || setting.ends_with("reauth.ms"))
            }
        };

        for (listener, _) in own.iter().filter(|(_, protocol)| applies(*protocol)) {
            let intended = format!("listener.name.{}.{setting}", listener.to_ascii_lowercase());
            if is_misspelling(name, &listener.to_ascii_lowercase()) && settings.explicit(&intended).is_none() {
                return Err(format!(
                    "{key} ({}): there is no listener {name}, so {listener} would run without this setting; write {intended}, or remove it",
                    set.source
                ));
            }
        }
    }

    Ok(())
}

/// `internal` and `external` differ in two letters, but are not misspellings of each other. Nor are `ssl1` and `ssl2`.
fn is_misspelling(given: &str, name: &str) -> bool {
    let digits = |text: &str| text.chars().filter(char::is_ascii_digit).collect::<String>();
    let allowed = if given.chars().next() == name.chars().next() { MAX_TYPOS } else { 1 };
    digits(given) == digits(name) && strsim::damerau_levenshtein(given, name) <= allowed
}

#[cfg(test)]
mod tests {
    use crate::{LiveConfig, Settings};

    fn refusal(more: &[&str]) -> Option<String> {
        let base = [
            "listeners=EXTERNAL://127.0.0.1:9093,LOCAL://127.0.0.1:9092",
            "listener.security.protocol.map=EXTERNAL:SSL,LOCAL:PLAINTEXT,EXTERNALS:SSL",
            "inter.broker.listener.name=LOCAL",
        ];
        let overrides = Vec::from_iter(base.iter().chain(more).map(|text| (*text).to_owned()));
        LiveConfig::new(Settings::load(None, std::iter::empty(), &overrides).unwrap()).err().map(|e| e.to_string())
    }

    #[test]
    fn a_misspelled_listener_of_a_security_setting_stops_the_start() {
        for name in ["extrenal", "externl", "xternal", "EXTERNEL"] {
            let why = refusal(&[&format!("listener.name.{name}.ssl.client.auth=required")]).unwrap();
            assert!(why.contains("write listener.name.external.ssl.client.auth"), "{why}");
        }
    }

    #[test]
    fn settings_that_leave_no_listener_open_are_accepted() {
        for name in ["external", "externals", "internal", "external2", "removed", "locl"] {
            assert_eq!(refusal(&[&format!("listener.name.{name}.ssl.client.auth=required")]), None, "{name}");
        }
        assert_eq!(refusal(&["listener.name.extrenal.max.connections=5"]), None);
        let both =
            ["listener.name.extrenal.ssl.client.auth=required", "listener.name.external.ssl.client.auth=required"];
        assert_eq!(refusal(&both), None);
    }
}
