//! Raw settings and their sources. `--override` takes precedence over the environment, and that over the file.

use std::collections::BTreeMap;
use std::path::Path;

use millrace_metadata::command::NewTopic;
use millrace_metadata::config::{self, ConfigDef, Support, broker, group, nearest, properties, topic};
use millrace_metadata::scram::ScramUser;
use millrace_metadata::text::decode;
use millrace_security::sasl::jaas::JaasFile;
use millrace_security::tls::TLS_SETTINGS;

use crate::environment::{self, EnvSetting};
use crate::error::ConfigError;
use crate::listeners::LISTENER_KEYS;
pub use crate::source::{Setting, Source};
use crate::{bitnami, container, initial_topics, initial_users, jaas_file, legacy, oauth, providers, sasl};

/// The static settings, each validated individually.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    values: BTreeMap<String, Setting>,
    /// See [`Settings::with_initial_users`].
    first_users: Vec<ScramUser>,
    /// From a JAAS file or from Bitnami's variables.
    jaas: Option<Result<JaasFile, String>>,
    cluster_id: Option<String>,
    /// From `KAFKA_CREATE_TOPICS`.
    pub initial_topics: Vec<NewTopic>,
    /// `config.providers` and the settings under it, which are used up while loading.
    pub providers: BTreeMap<String, Setting>,
    /// Keys that were translated or dropped, each with what became of it.
    pub translated: Vec<(String, String)>,
    /// Keys whose placeholders were resolved.
    pub resolved: Vec<String>,
}

impl Settings {
    /// Loads and validates the settings. Each of `overrides` is `key=value`.
    pub fn load(
        file: Option<&Path>,
        variables: impl Iterator<Item = (String, String)>,
        overrides: &[String],
    ) -> Result<Settings, ConfigError> {
        let (settings, refused) = Settings::load_valid(file, variables, overrides)?;
        refused.into_iter().next().map_or(Ok(settings), Err)
    }

    /// Like [`Settings::load`], but leaves out each unknown or invalid setting and returns its error.
    pub fn load_valid(
        file: Option<&Path>,
        variables: impl Iterator<Item = (String, String)>,
        overrides: &[String],
    ) -> Result<(Settings, Vec<ConfigError>), ConfigError> {
        let mut settings = Settings::default();
        if let Some(path) = file {
            settings.read_file(path)?;
        }

        let variables: BTreeMap<String, String> = variables.collect();
        for EnvSetting { variable, key, value } in environment::settings(variables.clone().into_iter()) {
            settings.set(key, value, Source::Environment(variable));
        }

        for text in overrides {
            let Some((key, value)) = text.split_once('=') else {
                let why = format!("--override {text}: write it as key=value");
                return Err(ConfigError::Invalid(why));
            };
            settings.set(key.trim().to_owned(), value.trim().to_owned(), Source::Override);
        }

        settings.providers = providers::take_settings(&mut settings.values);
        settings.resolved = providers::resolve(&mut settings.values, &settings.providers, &variables)?;
        settings.correct_listener_variables();
        settings.translated = legacy::translate(&mut settings.values);

        let mut refused = Vec::new();
        settings.values.retain(|key, setting| {
            let Err(mut error) = check(key, setting) else { return true };
            if let ConfigError::Value { value, .. } = &mut error
                && settings.resolved.contains(key)
            {
                *value = "[hidden]".to_owned();
            }
            refused.push(error);
            false
        });

        settings.populate_node_id_synonyms();
        settings.read_users(&variables).map_err(ConfigError::Invalid)?;
        settings.cluster_id =
            bitnami::CLUSTER_ID.iter().find_map(|name| variables.get(*name).filter(|id| !id.is_empty())).cloned();
        if let Some(text) = variables.get("KAFKA_CREATE_TOPICS") {
            let separators = variables.get("KAFKA_CREATE_TOPICS_SEPARATOR").map(String::as_str);
            settings.initial_topics = initial_topics::parse(text, separators).map_err(ConfigError::Invalid)?;
        }
        Ok((settings, refused))
    }

    /// See [`environment::listener_key`]. A variable or an override under the correct key takes precedence.
    fn correct_listener_variables(&mut self) {
        let lists = ["listeners", "advertised.listeners", "controller.listener.names"].map(|key| self.value(key));
        let items = lists.into_iter().flat_map(config::list_items);
        let names: Vec<_> = items.filter_map(|item| item.split("://").next()).map(str::to_ascii_lowercase).collect();
        let variables = self.iter().filter(|(_, set)| matches!(set.source, Source::Environment(_)));
        let corrected =
            variables.filter_map(|(key, _)| Some((key.to_owned(), environment::listener_key(key, &names)?)));

        for (given, intended) in Vec::from_iter(corrected) {
            let Some(setting) = self.values.remove(&given) else { continue };
            if self.resolved.contains(&given) {
                self.resolved.push(intended.clone());
            }
            if self.values.get(&intended).is_none_or(|set| matches!(set.source, Source::File { .. })) {
                self.values.insert(intended, setting);
            }
        }
    }

    fn read_users(&mut self, variables: &BTreeMap<String, String>) -> Result<(), String> {
        self.jaas = variables.get("KAFKA_OPTS").and_then(|options| jaas_file::read(options));
        let Some(users) = bitnami::Users::read(variables)? else { return Ok(()) };
        self.set_default("sasl.enabled.mechanisms", bitnami::MECHANISMS, Source::Default);
        if self.value("process.roles").contains("controller") {
            let enabled = self.iter().filter(|(key, _)| key.ends_with("sasl.enabled.mechanisms"));
            self.first_users = users.scram_users(&enabled.map(|(_, set)| set.value.as_str()).collect::<String>());
        }

        // Clients' SCRAM credentials must not open a controller listener that uses another mechanism.
        let mechanism = self.value("sasl.mechanism.controller.protocol").to_owned();
        let listeners = self.value("controller.listener.names").to_lowercase();
        for name in config::list_items(&listeners).into_iter().filter(|_| mechanism != "GSSAPI") {
            self.set_default(&format!("listener.name.{name}.sasl.enabled.mechanisms"), &mechanism, Source::Default);
        }

        let modules = users.login_modules(&config::list_items(self.value("controller.listener.names")));
        // Bitnami's image generates the file from the same variables.
        let is_generated = variables.get("KAFKA_OPTS").is_some_and(|options| options.contains(bitnami::JAAS_FILE))
            && !Path::new(bitnami::JAAS_FILE).exists();
        if is_generated || self.jaas.is_none() {
            self.jaas = Some(Ok(modules));
        }
        Ok(())
    }

    /// Adds the container image's defaults, which rank below the file and the environment.
    #[must_use]
    pub fn with_container_defaults(mut self) -> Settings {
        if self.value("process.roles").trim() != "controller" && self.explicit("listeners").is_none() {
            self.set_default("advertised.listeners", "PLAINTEXT://localhost:9092", Source::Image);
            let bind_all = |item: &str| match item.split_once("://").zip(item.rsplit_once(':')) {
                Some(((name, _), (_, port))) => format!("{name}://0.0.0.0:{port}"),
                None => item.to_owned(),
            };
            let listeners: Vec<_> =
                config::list_items(self.value("advertised.listeners")).into_iter().map(bind_all).collect();
            self.set_default("listeners", &listeners.join(","), Source::Image);
        }

        // Network access to a container is controlled outside of it.
        self.set_default("allow.sasl.without.tls", "true", Source::Image);
        if self.explicit("log.dir").is_none() {
            self.set_default("log.dirs", container::data_dir(), Source::Image);
        }
        self
    }

    fn set_default(&mut self, key: &str, value: &str, source: Source) {
        self.values.entry(key.to_owned()).or_insert_with(|| Setting { value: value.to_owned(), source });
    }

    /// The explicit value, or the default.
    pub(super) fn value(&self, key: &str) -> &str {
        self.explicit(key).map(|set| set.value.as_str()).or_else(|| broker::find(key)?.default).unwrap_or_default()
    }

    pub(super) fn jaas(&self) -> Option<&Result<JaasFile, String>> {
        self.jaas.as_ref()
    }

    /// The cluster id from Bitnami's variables.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Adds the initial SCRAM users from the `--add-scram` arguments.
    ///
    /// # Errors
    /// An argument is invalid.
    pub fn with_initial_users(mut self, arguments: &[String]) -> Result<Settings, ConfigError> {
        let named = |why| ConfigError::Invalid(format!("--add-scram: {why}"));
        let users = arguments.iter().map(|argument| initial_users::read(argument, rand::random()).map_err(named));
        self.first_users.extend(users.collect::<Result<Vec<_>, _>>()?);
        Ok(self)
    }

    /// Overrides the node's settings with those of a revision.
    ///
    /// # Errors
    /// A setting is unknown to this version, or its value is invalid.
    pub fn with_revision(mut self, revision: &str, values: BTreeMap<String, String>) -> Result<Settings, ConfigError> {
        for (key, value) in values {
            self.set(key, value, Source::Revision(revision.to_owned()));
        }
        for (key, setting) in self.iter() {
            check(key, setting)?;
        }
        Ok(self)
    }

    /// Whether these settings would stay the same under a revision that sets `key` to `value`, or does not set it. A
    /// default differs from the same value set explicitly, because some defaults depend on other settings.
    pub fn agrees_with_revision(&self, key: &str, value: Option<&str>) -> bool {
        let set = self.explicit(key);
        match value {
            Some(value) => set.is_some_and(|set| set.value == value),
            None => set.is_none_or(|set| !matches!(set.source, Source::Revision(_))),
        }
    }

    /// The initial SCRAM users of a new cluster.
    pub fn first_users(&self) -> &[ScramUser] {
        &self.first_users
    }

    fn read_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let bytes =
            std::fs::read(path).map_err(|error| ConfigError::File { path: path.to_owned(), why: error.to_string() })?;
        let text = decode(&bytes);
        let entries = properties::parse(&text).map_err(|why| ConfigError::Syntax { path: path.to_owned(), why })?;
        for entry in entries {
            let source = Source::File { path: path.to_owned(), line: entry.line };
            self.set(entry.key, entry.value.trim().to_owned(), source);
        }
        Ok(())
    }

    /// `broker.id` is the old name of `node.id`, so setting one sets both (`KafkaConfig.populateSynonyms`).
    fn populate_node_id_synonyms(&mut self) {
        for (name, other) in [("broker.id", "node.id"), ("node.id", "broker.id")] {
            let is_id = |set: &&Setting| set.value.trim().parse::<i32>().is_ok_and(|id| id >= 0);
            if let Some(set) = self.explicit(name).filter(is_id).cloned() {
                self.values.entry(other.to_owned()).or_insert(set);
            }
        }
    }

    fn set(&mut self, key: String, value: String, source: Source) {
        // Listener names are case-insensitive, and their settings are looked up in lower case.
        let key = match key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) {
            Some((listener, setting)) => format!("listener.name.{}.{setting}", listener.to_ascii_lowercase()),
            None => key,
        };
        // Scripts that join listeners leave a comma at the end, which Kafka 3 accepts.
        let is_listeners =
            ["listeners", "advertised.listeners", "listener.security.protocol.map"].contains(&key.as_str());
        let value = if is_listeners { value.trim_end_matches([',', ' ']).to_owned() } else { value };
        self.values.insert(key, Setting { value, source });
    }

    /// The explicit value of this exact key, ignoring synonyms and defaults.
    pub fn explicit(&self, key: &str) -> Option<&Setting> {
        self.values.get(key)
    }

    /// All explicit values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.values.iter().map(|(key, setting)| (key.as_str(), setting))
    }

    /// Explicit settings that have no effect, sorted, for the startup warning.
    pub fn without_effect(&self) -> Vec<&str> {
        let is_non_default = |key: &str, set: &Setting| match definition(key) {
            // Setting the default explicitly needs no warning.
            Some(def) if def.support == Support::KnownUnused => Some(set.value.trim()) != def.default,
            _ => true,
        };
        let known = self.iter().filter(|(key, set)| !is_unknown_variable(key, set) && resource_hint(key).is_none());
        known.filter(|(key, set)| !self.has_effect(key) && is_non_default(key, set)).map(|(key, _)| key).collect()
    }

    /// `KAFKA_*` variables that match no setting, each with a suggestion.
    pub fn unknown_variables(&self) -> Vec<String> {
        let unknown = self.iter().filter(|(key, set)| is_unknown_variable(key, set));
        unknown.map(|(key, set)| format!("{}{}", set.source, hint(key))).collect()
    }

    /// Settings of topics and groups, which Kafka ignores in a broker's configuration, each with the remedy.
    pub fn misplaced(&self) -> Vec<String> {
        let given = self.iter().filter(|(key, set)| !is_unknown_variable(key, set));
        given
            .filter_map(|(key, set)| Some(format!("{key} ({}) has no effect{}", set.source, resource_hint(key)?)))
            .collect()
    }

    /// Whether Millrace uses the setting. A per-listener setting must be supported and its listener must exist.
    pub fn has_effect(&self, key: &str) -> bool {
        let used = |def: &ConfigDef| def.support != Support::KnownUnused;
        match broker::split_listener_prefix(key) {
            Some((listener, setting)) => {
                let known = [&LISTENER_KEYS[..], &sasl::LISTENER_KEYS, &oauth::LISTENER_KEYS, &TLS_SETTINGS];
                known.iter().any(|settings| settings.contains(&setting)) && self.has_listener(listener)
            }
            None => broker::find(key).is_some_and(used),
        }
    }

    fn has_listener(&self, name: &str) -> bool {
        let value = |key: &str| self.value(key);
        let named = |item: &str| item.split_once("://").is_some_and(|(own, _)| own.trim().eq_ignore_ascii_case(name));
        // A broker-only node has no controller listener, but uses its settings to connect to the controllers.
        let is_controller_listener = |own: &str| own.eq_ignore_ascii_case(name);
        config::list_items(value("listeners")).into_iter().any(named)
            || (name.eq_ignore_ascii_case("aws") && !value("aws.listeners").is_empty())
            || (name.eq_ignore_ascii_case("registry") && !value("schema.registry.listeners").is_empty())
            || (name.eq_ignore_ascii_case("console") && !value("http.listeners").is_empty())
            || config::list_items(value("controller.listener.names")).into_iter().any(is_controller_listener)
    }
}

fn check(key: &str, setting: &Setting) -> Result<(), ConfigError> {
    let from = setting.source.to_string();
    let Some(def) = definition(key) else {
        // Other programs use `KAFKA_*` variables too. Kafka ignores them, and Millrace logs a warning.
        let is_harmless = if is_unknown_variable(key, setting) {
            !environment::is_safety_critical(key)
        } else {
            broker::is_ignored(key) || resource_hint(key).is_some()
        };
        if is_harmless {
            return Ok(());
        }
        return Err(ConfigError::Unknown { key: key.to_owned(), from, hint: hint(key) });
    };
    if broker::dynamic_only(key) {
        let hint = "; it can only be set dynamically, with kafka-configs.sh".to_owned();
        return Err(ConfigError::Unknown { key: key.to_owned(), from, hint });
    }

    config::check(def, &setting.value, true).map_err(|why| ConfigError::Value {
        key: key.to_owned(),
        value: def.display(&setting.value).into_owned(),
        from,
        why: why.0,
    })
}

fn is_unknown_variable(key: &str, set: &Setting) -> bool {
    matches!(set.source, Source::Environment(_)) && definition(key).is_none() && !broker::is_ignored(key)
}

/// The definition of a setting, with or without a listener prefix.
pub fn definition(key: &str) -> Option<&'static ConfigDef> {
    broker::find(broker::base_name(key).unwrap_or(key))
}

/// The remedy, if only topics or groups have this setting.
fn resource_hint(key: &str) -> Option<String> {
    if definition(key).is_some() {
        return None;
    }

    let (resource, broker_key) = if config::find(topic::TABLE, key).is_some() {
        ("topic", topic::synonyms(key).first().map(|(name, _)| *name))
    } else {
        config::find(group::TABLE, key)?;
        ("group", group::synonym(key))
    };
    Some(match broker_key {
        Some(name) => format!("; it is a {resource} setting, and brokers call it {name}"),
        None => format!("; it is a {resource} setting, so set it on each {resource}"),
    })
}

fn hint(key: &str) -> String {
    if let Some(hint) = resource_hint(key) {
        return hint;
    }

    match nearest(broker::all().iter().copied(), key) {
        Some(def) => format!("; did you mean {}?", def.name),
        None => "; remove it or correct its name (--print-config lists all settings)".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gather(overrides: &[&str]) -> Result<Settings, ConfigError> {
        let overrides: Vec<String> = overrides.iter().map(|s| (*s).to_owned()).collect();
        Settings::load(None, std::iter::empty(), &overrides)
    }

    #[test]
    fn unknown_variables_are_reported_and_ignored() {
        let variables = [("KAFKA_NUM_PARTITION", "1"), ("KAFKA_NUM_PARTITIONS", "3")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = Settings::load(None, variables.into_iter(), &[]).unwrap();
        let warnings = settings.unknown_variables();
        assert_eq!(warnings, ["environment variable KAFKA_NUM_PARTITION; did you mean num.partitions?"]);
        assert!(settings.without_effect().is_empty());
        assert!(gather(&["log.retention.hour=1"]).is_err());
    }

    #[test]
    fn unknown_security_and_retention_variables_fail_startup() {
        let with = |name: &str| Settings::load(None, [(name.to_owned(), "1".to_owned())].into_iter(), &[]);
        for name in ["KAFKA_LOG_RETENTION_HOUR", "KAFKA_CFG_AUTHORIZER_CLASS", "KAFKA_TLS_TYPE", "KAFKA_SUPER_USER"] {
            assert!(with(name).unwrap_err().to_string().contains(name), "{name}");
        }
        for name in ["KAFKA_SASL_USERNAME", "KAFKA_SASL_MECHANISM", "KAFKA_SECURITY_PROTOCOL", "KAFKA_SSL_CA_LOCATION"]
        {
            assert!(with(name).is_ok(), "{name}");
        }
    }

    #[test]
    fn a_listeners_variable_needs_no_doubled_underscores() {
        let variables = [
            ("KAFKA_ADVERTISED_LISTENERS", "HOST://a:1,HOST_SASL://a:2"),
            ("KAFKA_LISTENER_NAME_HOST_SASL_ENABLED_MECHANISMS", "PLAIN"),
            ("KAFKA_LISTENER_NAME_HOST_SASL_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-256"),
            ("KAFKA_LISTENER_NAME_HOST_SASL_SCRAM_SHA_256_SASL_JAAS_CONFIG", "module"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = Settings::load(None, variables.into_iter(), &[]).unwrap();
        let keys = [
            "host.sasl.enabled.mechanisms",
            "host_sasl.sasl.enabled.mechanisms",
            "host_sasl.scram-sha-256.sasl.jaas.config",
        ];
        let values = keys.map(|key| settings.value(&format!("listener.name.{key}")));
        assert_eq!(values, ["PLAIN", "SCRAM-SHA-256", "module"]);
    }

    #[test]
    fn override_beats_environment_beats_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, "num.partitions=2\nnode.id=7\nlog.retention.hours=1\n").unwrap();
        let env = [("KAFKA_NUM_PARTITIONS", "3"), ("KAFKA_NODE_ID", "8")];
        let env = env.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        let settings = Settings::load(Some(&path), env, &["node.id=9".to_owned()]).unwrap();
        let value = |key| settings.explicit(key).unwrap().value.clone();
        assert_eq!((value("log.retention.hours"), value("num.partitions"), value("node.id")), {
            ("1".to_owned(), "3".to_owned(), "9".to_owned())
        });
        assert_eq!(settings.explicit("node.id").unwrap().source, Source::Override);
    }

    #[test]
    fn unknown_keys_are_rejected_with_a_suggestion() {
        let error = gather(&["log.retention.hour=1"]).unwrap_err().to_string();
        assert!(error.contains("did you mean log.retention.hours?"), "{error}");
        assert!(gather(&["xyzzy=1"]).unwrap_err().to_string().contains("xyzzy"));
    }

    #[test]
    fn topic_and_group_settings_pass_with_the_name_that_brokers_use() {
        let given = ["file.delete.delay.ms=1", "share.auto.offset.reset=earliest", "compression.type=lz4"];
        let settings = gather(&given).unwrap();
        let expected = [
            "file.delete.delay.ms (--override) has no effect; it is a topic setting, and brokers call it log.segment.delete.delay.ms",
            "share.auto.offset.reset (--override) has no effect; it is a group setting, so set it on each group",
        ];
        assert_eq!(settings.misplaced(), expected);
        assert!(settings.without_effect().is_empty());

        for def in topic::TABLE.iter().chain(group::TABLE).filter(|def| definition(def.name).is_none()) {
            assert_eq!(gather(&[&format!("{}=1", def.name)]).unwrap().misplaced().len(), 1, "{}", def.name);
        }

        let variable = [("KAFKA_RETENTION_MS".to_owned(), "1".to_owned())];
        let error = Settings::load(None, variable.into_iter(), &[]).unwrap_err().to_string();
        assert!(error.contains("brokers call it log.retention.ms"), "{error}");
    }

    #[test]
    fn plugin_and_retired_settings_pass_with_a_warning() {
        let settings = gather(&[
            "confluent.support.metrics.enable=false",
            "zookeeper.connect=zk:2181",
            "log.index.interval.bytes=2",
            "log.cleaner.enable=true",
            "num.partitions=4",
        ])
        .unwrap();
        let expected = ["confluent.support.metrics.enable", "log.index.interval.bytes", "zookeeper.connect"];
        assert_eq!(settings.without_effect(), expected);
    }

    #[test]
    fn bad_values_name_setting_value_and_limit() {
        let error = gather(&["num.partitions=0"]).unwrap_err().to_string();
        assert_eq!(error, "num.partitions=0 (--override): must be at least 1");
        let error = gather(&["create.topic.policy.class.name=Policy"]).unwrap_err().to_string();
        assert!(error.contains("classes cannot be loaded"), "{error}");
        assert!(gather(&["leader.replication.throttled.rate=5"]).is_err());
        assert!(gather(&["num.partitions"]).is_err());
    }
}
