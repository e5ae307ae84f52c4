//! Selects the cluster and its client settings.

mod aws;
mod contexts;
mod java;
mod librdkafka;
mod link_source;
mod outage;
pub mod registry;
mod server_properties;
mod settings;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use millrace_client::{ClientConfig, Event};
use millrace_registry::client::Client as RegistryClient;

pub use self::aws::credentials as aws_credentials;
use crate::error::Error;
pub use contexts::{Contexts, unknown as unknown_context};
pub use link_source::link_source;
pub use outage::Outage;
use settings::Settings;
pub use settings::{Properties, absolute};

/// The default bootstrap server.
const BOOTSTRAP: &str = "localhost:9092";
const SERVERS: &str = "bootstrap.servers";
const TIMEOUT_MS: &str = "request.timeout.ms";
const CLIENT_ID: &str = "millrace-cli";
/// The default timeout for connecting and for each request.
const TIMEOUT: Duration = Duration::from_secs(15);
const HEADING: &str = "Cluster";

/// Connection options. Flags override the environment, and both override the default context.
#[derive(Debug, Clone, Args)]
pub struct ConnectionOptions {
    /// Comma-separated bootstrap brokers, host:port [default: localhost:9092]
    #[arg(long, short = 'b', global = true, help_heading = HEADING, value_name = "SERVERS")]
    #[arg(alias = "brokers", env = "MILLRACE_BOOTSTRAP_SERVER", hide_env_values = true)]
    // An empty value usually comes from an unset shell variable, and must not fall back to localhost.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    bootstrap_server: Option<String>,

    /// Kafka client.properties or kcat file (security.protocol, ssl.*, sasl.*), or a broker's server.properties
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    #[arg(env = "MILLRACE_COMMAND_CONFIG", hide_env_values = true)]
    command_config: Option<PathBuf>,

    /// One client setting, under its Java or librdkafka name; repeatable. Overrides the file and the context
    #[arg(short = 'X', global = true, help_heading = HEADING, value_name = "KEY=VALUE", value_parser = setting)]
    client_settings: Vec<(String, String)>,

    /// A context saved with `millrace context add`
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME")]
    #[arg(env = "MILLRACE_CONTEXT", hide_env_values = true)]
    context: Option<String>,

    /// Timeout for connecting and for each request [default: request.timeout.ms, or 15]
    #[arg(long, global = true, help_heading = HEADING, value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3600))]
    timeout: Option<u64>,
}

impl ConnectionOptions {
    /// Drops options from the environment if `--context` was passed, so that an old shell variable cannot redirect
    /// `--context test` to another cluster.
    #[must_use]
    pub fn settle(mut self, typed: &ArgMatches) -> ConnectionOptions {
        let is_typed = |name| typed.value_source(name) == Some(ValueSource::CommandLine);
        if is_typed("context") {
            self.bootstrap_server = self.bootstrap_server.filter(|_| is_typed("bootstrap_server"));
            self.command_config = self.command_config.filter(|_| is_typed("command_config"));
        }
        self
    }

    /// The settings from flags and the environment, ignoring contexts.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn given(&self) -> Result<Properties, Error> {
        let file = self.command_config.as_deref().map(settings::read).transpose()?;
        let mut properties = librdkafka::rename(file.map(server_properties::as_client).unwrap_or_default());
        properties.extend(librdkafka::rename(self.client_settings.iter().cloned().collect()));
        if let Some(servers) = &self.bootstrap_server {
            properties.insert(SERVERS.to_owned(), servers.clone());
        }
        if let Some(seconds) = self.timeout {
            properties.insert(TIMEOUT_MS.to_owned(), (seconds * 1000).to_string());
        }
        Ok(properties)
    }

    /// The client settings and their origin. The default context applies only if nothing else is given, so its
    /// passwords never reach another cluster.
    ///
    /// # Errors
    /// If a file cannot be read, or the context does not exist.
    pub fn properties(&self) -> Result<(Properties, String), Error> {
        let given = self.given()?;
        let elsewhere = given.contains_key(SERVERS) || self.command_config.is_some();
        let (mut properties, mut source) = match &self.context {
            None if elsewhere => (Properties::new(), String::new()),
            context => Contexts::read()?.properties(context.as_deref())?,
        };
        if let Some(file) = &self.command_config {
            // The file supplies everything except perhaps the address.
            properties.retain(|key, _| key == SERVERS);
            source = file.display().to_string();
        }

        if source.is_empty() && !self.client_settings.is_empty() {
            source = "-X".to_owned();
        }
        properties.extend(given);
        Ok((properties, source))
    }

    /// Builds the client configuration.
    ///
    /// # Errors
    /// If the settings are unreadable or invalid.
    pub fn client_config(&self) -> Result<ClientConfig, Error> {
        let (properties, source) = self.properties()?;
        let settings = Settings::of(properties, &source)?;
        if !settings.unknown.is_empty() {
            eprintln!("millrace: {source}: ignored settings: {}", settings.unknown.join(", "));
        }

        let defaults = ClientConfig::new(settings.bootstrap_servers.as_deref().unwrap_or(BOOTSTRAP));
        Ok(ClientConfig {
            security: settings.security,
            client_id: settings.client_id.unwrap_or_else(|| CLIENT_ID.to_owned()),
            request_timeout: settings.timeout.unwrap_or(TIMEOUT),
            delivery_timeout: settings.delivery.unwrap_or(defaults.delivery_timeout),
            on_event: Arc::new(print_event),
            ..defaults
        })
    }

    /// A client for the schema registry, or why there is none.
    ///
    /// # Errors
    /// If the settings are unreadable or invalid.
    pub fn optional_registry(&self) -> Result<Result<RegistryClient, &'static str>, Error> {
        Ok(registry::client(&self.properties()?.0)?.ok_or(registry::MISSING))
    }

    /// # Errors
    /// Also if no registry is configured.
    pub fn registry(&self) -> Result<RegistryClient, Error> {
        self.optional_registry()?.map_err(|why| Error::usage(why, registry::REMEDY))
    }

    /// The registry's settings for another process.
    ///
    /// # Errors
    /// If the settings are unreadable or invalid.
    pub fn registry_settings(&self) -> Result<Properties, Error> {
        let (mut properties, _) = self.properties()?;
        properties.retain(|key, _| registry::is_known(key));
        absolute(&mut properties)?;
        registry::client(&properties)?;
        Ok(properties)
    }

    /// The address and security settings for Kafka's Java client.
    ///
    /// # Errors
    /// If the settings are invalid, or that client cannot use them.
    pub fn java_settings(&self) -> Result<Properties, Error> {
        let (properties, source) = self.properties()?;
        let settings = Settings::of(properties.clone(), &source)?;
        java::settings(properties, &settings.security, settings.bootstrap_servers.as_deref().unwrap_or(BOOTSTRAP))
    }
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.trim().to_owned(), value.to_owned())).ok_or("write it as KEY=VALUE")
}

fn print_event(event: Event) {
    match event {
        Event::ProduceDelayed { cause, delivery_timeout } => {
            eprintln!("millrace: retrying the write for up to {delivery_timeout:?}: {}", Error::from(cause));
        }
        Event::OffsetReset { partition: (topic, partition), from, to } => {
            eprintln!("millrace: partition {topic}-{partition} no longer has offset {from}; continuing at {to}");
        }
    }
}
