//! The broker's configuration: where it comes from, what it means, how it changes while the broker runs.

mod bitnami;
mod build;
pub mod change;
mod environment;
mod error;
mod fallback;
mod first_users;
pub mod flush;
mod jaas_file;
pub mod listeners;
mod live;
mod login_module;
mod overlay;
mod print;
mod quorum;
mod reader;
mod replication;
mod sasl;
mod settings;
mod tls;
mod tokens;
mod typed;
mod unenforced;
pub mod view;

pub use environment::readable;
pub use error::ConfigError;
pub use live::LiveConfig;
pub use print::print;
pub use quorum::Roles;
pub use replication::ReplicationConfig;
pub use sasl::{ControllerSasl, SaslConfig, SaslListener};
pub use settings::{Setting, Settings, Source, definition};
pub use tokens::{KeyPlace, KeyServer, KeySource, TokenConfig};
pub use typed::{
    BrokerConfig, DelegationConfig, FlushPolicy, GroupsConfig, ListenerLimits, MetricsConfig, NetworkConfig,
    TelemetryConfig, TopicsConfig,
};
pub use unenforced::Unenforced;

#[cfg(test)]
mod sasl_tests;
#[cfg(test)]
mod tests;
