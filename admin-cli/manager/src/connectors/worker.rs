//! The files and the command line of a Kafka Connect worker.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use millrace_metadata::names::CONNECT_PREFIX;

use super::record::{Connector, Worker};
use super::worker_configuration::CONTROL_PREFIX;
use crate::error::Result;
use crate::java::{Source, class_path};
use crate::process::Launch;
use crate::secrets::PROVIDER;
use crate::settings::Settings;
use crate::{files, iam};

/// The lock file of Kafka Connect's jars.
pub const JARS: &str = include_str!("../../connect/jars.lock");
/// The main class for a managed cluster.
pub const SOURCES: &[Source] = &[("ManagedWorker.java", include_str!("../../connect/src/ManagedWorker.java"))];
const DEFAULTS: &[u8] = include_bytes!("../../connect/worker.properties");
const LOGGING: &str = include_str!("../../connect/log4j2.properties");
const JAAS: &str = r#"KafkaConnect {
  org.apache.kafka.connect.rest.basic.auth.extension.PropertyFileLoginModule required file="rest-users.properties";
};
"#;
pub const SETTINGS_FILE: &str = "worker.properties";
/// The prefixes of the settings for the Kafka clients of tasks.
const TASK_CLIENTS: [&str; 3] = ["admin.", "consumer.", "producer."];
pub const REST_HOST: &str = "127.0.0.1";
pub const REST_USER: &str = "manager";
/// An MCU is one CPU and 4 GiB, of which this much is heap.
const HEAP_GIB_PER_MCU: u32 = 3;

/// What a worker needs from the manager's machine.
pub struct Environment {
    pub java: PathBuf,
    pub jars: Vec<PathBuf>,
    pub plugin_path: Vec<PathBuf>,
    /// The CA of a managed cluster.
    pub ca_file: Option<PathBuf>,
    /// The client settings for the internal listener of a managed cluster.
    pub internal: Option<Settings>,
    /// The variables for IAM authentication.
    pub credentials: Option<[(OsString, OsString); 2]>,
}

/// Writes a worker's files into `dir`, which is its working directory.
pub fn launch(connector: &Connector, worker: &Worker, environment: Environment, dir: &Path) -> Result<Launch> {
    files::write(&dir.join(SETTINGS_FILE), settings(connector, worker, &environment)?.to_file())?;
    files::write(&dir.join("log4j2.properties"), LOGGING)?;
    files::write(&dir.join("jaas.conf"), JAAS)?;
    files::write(&dir.join("rest-users.properties"), format!("{REST_USER}={}\n", connector.rest_password.expose()))?;

    let main_class = match environment.internal {
        Some(_) => "millrace.connect.ManagedWorker",
        None => "org.apache.kafka.connect.cli.ConnectDistributed",
    };
    let mcu = worker.setup.mcu_count;
    let mut launch = Launch::new(environment.java)
        .args([
            "-Xms64m".to_owned(),
            format!("-Xmx{}g", mcu * HEAP_GIB_PER_MCU),
            format!("-XX:ActiveProcessorCount={mcu}"),
        ])
        .args(["-XX:+ExitOnOutOfMemoryError", "-Djava.awt.headless=true", "-Dfile.encoding=UTF-8"])
        .args(["-Dlog4j2.configurationFile=log4j2.properties", "-Djava.security.auth.login.config=jaas.conf"])
        .args([main_class, SETTINGS_FILE]);
    // AWS's libraries would otherwise let a plugin use the role of the machine.
    launch.env =
        vec![("CLASSPATH".into(), class_path(&environment.jars)), ("AWS_EC2_METADATA_DISABLED".into(), "true".into())];
    if let Some(credentials) = environment.credentials {
        let region = connector.meta.arn.split(':').nth(3).unwrap_or_default();
        launch.env.extend(credentials.into_iter().chain([("AWS_REGION".into(), region.into())]));
    }
    Ok(launch)
}

fn settings(connector: &Connector, worker: &Worker, environment: &Environment) -> Result<Settings> {
    let mut settings = Settings::parse(DEFAULTS)?;
    let given = &worker.setup.settings;
    for (key, name) in [("config", "configs"), ("offset", "offsets"), ("status", "status")] {
        settings.set(format!("{key}.storage.topic"), control_name(connector, name));
    }
    settings.set("group.id", control_name(connector, "cluster"));
    settings.set("bootstrap.servers", connector.target.bootstrap_servers());
    settings.set("listeners", format!("http://{REST_HOST}:{}", worker.port));
    if !environment.plugin_path.is_empty() {
        let paths = environment.plugin_path.iter().map(|path| path.display().to_string());
        settings.set("plugin.path", paths.collect::<Vec<_>>().join(","));
        // Older plugins have no service manifests.
        settings.set("plugin.discovery", "hybrid_warn");
    }
    for (key, value) in security(connector, given, environment).0 {
        for client in [""].into_iter().chain(TASK_CLIENTS) {
            settings.set(format!("{client}{key}"), &value);
        }
    }
    settings.0.extend(given.0.clone());
    for (key, value) in environment.internal.iter().flat_map(|internal| &internal.0) {
        settings.set(format!("{CONTROL_PREFIX}{key}"), value);
    }

    let providers =
        given.get("config.providers").into_iter().filter(|names| !names.trim().is_empty()).chain([PROVIDER]);
    settings.set("config.providers", providers.collect::<Vec<_>>().join(","));
    let provider = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
    settings.set(format!("config.providers.{PROVIDER}.class"), provider);
    Ok(settings)
}

fn control_name(connector: &Connector, kind: &str) -> String {
    format!("{CONNECT_PREFIX}{kind}_{}_{}", connector.meta.name, connector.meta.id())
}

/// The settings that each of the worker's Kafka clients needs.
fn security(connector: &Connector, given: &Settings, environment: &Environment) -> Settings {
    let mut settings = Settings::default();
    if connector.target.uses_tls() {
        settings.set("security.protocol", "SSL");
    }

    if connector.target.uses_iam() {
        settings.set("security.protocol", "SASL_SSL");
        for (key, value) in iam::SETTINGS {
            settings.set(key, value);
        }
    }

    if let Some(file) = &environment.ca_file {
        settings.trust_by_default(file, given);
    }
    settings.0.extend(given.0.clone().into_iter().filter(|(key, _)| is_security_setting(key)));
    settings
}

fn is_security_setting(key: &str) -> bool {
    ["security.protocol", "ssl.", "sasl."].iter().any(|prefix| key.starts_with(prefix))
}
