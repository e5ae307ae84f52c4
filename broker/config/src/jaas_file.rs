//! The JAAS file that `KAFKA_OPTS` names with `-Djava.security.auth.login.config`.

use std::collections::BTreeMap;

use millrace_metadata::text::decode;
use millrace_security::sasl::jaas::JaasFile;

const PROPERTY: &str = "java.security.auth.login.config";

/// `None` if `kafka_opts` names no file.
pub fn read(kafka_opts: &str) -> Option<Result<JaasFile, String>> {
    let words = kafka_opts.split_whitespace().map(|word| word.replace(['"', '\''], ""));
    let system: BTreeMap<String, String> = words
        .filter_map(|word| word.strip_prefix("-D")?.split_once('=').map(|(key, value)| (key.into(), value.into())))
        .collect();
    // A second `=` makes the JVM ignore its own default files.
    let path = system.get(PROPERTY)?.trim_start_matches('=');
    let path = path.strip_prefix("file:").unwrap_or(path);
    let text = std::fs::read(path).map(|bytes| decode(&bytes)).map_err(|error| error.to_string());
    Some(text.and_then(|text| JaasFile::read(&text, &system)).map_err(|why| format!("{path} (from KAFKA_OPTS): {why}")))
}
