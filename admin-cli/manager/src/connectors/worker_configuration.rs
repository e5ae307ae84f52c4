//! Named settings for Kafka Connect workers. They have one revision, as in MSK Connect.

use millrace_security::Secret;
use serde::{Deserialize, Serialize};

use crate::error::{Result, ensure};
use crate::resource::{Meta, resource};
use crate::secrets::PROVIDER;
use crate::settings::Settings;

/// The prefix of the client settings for the control topics of a managed cluster.
pub const CONTROL_PREFIX: &str = "millrace.control.";
/// The settings through which the manager starts and reaches workers. An entry that ends with a dot is a prefix.
const RESERVED: [&str; 10] = [
    CONTROL_PREFIX,
    "admin.listeners",
    "bootstrap.servers",
    "config.storage.topic",
    "group.id",
    "listeners",
    "listeners.",
    "plugin.path",
    "rest.",
    "status.storage.topic",
];

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct WorkerConfiguration {
    pub meta: Meta,
    pub description: Option<String>,
    pub settings: Settings,
    /// The file with secrets masked. Release 0.2.0 shows it to every caller.
    pub shown: String,
    /// The file as it was sent. Release 0.2.0 did not keep it.
    pub sent: Option<Secret>,
    /// The principal that sent it.
    pub creator: Option<String>,
}

resource!(WorkerConfiguration);

/// Checks the settings that a user gives to workers.
pub fn check(settings: &Settings) -> Result<()> {
    for key in settings.0.keys() {
        let matches = |reserved: &&str| key == reserved || (reserved.ends_with('.') && key.starts_with(reserved));
        let is_reserved = RESERVED.iter().any(matches) || key.starts_with(&format!("config.providers.{PROVIDER}."));
        ensure!(!is_reserved, "the manager sets the worker setting {key}; remove it");
    }
    Ok(())
}
