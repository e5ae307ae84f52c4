//! Custom plugins. One is copied and unpacked once, so its source may change or disappear afterwards.

use std::path::{Path, PathBuf};

use millrace_aws_model::connect::CustomPluginState;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::reconciler::{Next, Workload};
use crate::resource::{Meta, resource};
use crate::source::{Copied, MAX_FILE_BYTES, Source};
use crate::store::Store;
use crate::{archive, files};

/// Kafka Connect treats each directory below an entry of `plugin.path` as one plugin.
pub const FOLDER: &str = "plugin";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum ContentType {
    Jar,
    Zip,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plugin {
    pub meta: Meta,
    pub description: Option<String>,
    pub content_type: ContentType,
    pub source: Source,
    /// `None` until the installation has ended.
    pub installed: Option<Result<Copied, String>>,
    pub deleting: bool,
}

resource!(Plugin);

impl Plugin {
    pub fn state(&self) -> CustomPluginState {
        match self.installed {
            _ if self.deleting => CustomPluginState::Deleting,
            None => CustomPluginState::Creating,
            Some(Ok(_)) => CustomPluginState::Active,
            Some(Err(_)) => CustomPluginState::CreateFailed,
        }
    }
}

pub struct Plugins(pub Store<Plugin>);

impl Plugins {
    pub fn is_idle(&self) -> bool {
        self.0.list().iter().all(|plugin| plugin.installed.is_some() && !plugin.deleting)
    }
}

impl Workload for Plugins {
    type Record = Plugin;

    fn store(&self) -> &Store<Plugin> {
        &self.0
    }

    async fn reconcile(&self, name: &str, plugin: Plugin) -> Result<Next> {
        if plugin.deleting {
            self.0.remove(name).await?;
        } else if plugin.installed.is_none() {
            let installed = install(&plugin.source, plugin.content_type, &self.0.dir(name)).await;
            self.0.set(name, |plugin| plugin.installed = Some(installed.map_err(|error| error.to_string())))?;
        }
        Ok(Next::Later)
    }
}

/// The entry for `plugin.path` of a plugin that is installed in `dir`. It exists only once it is complete.
pub fn path(dir: &Path) -> PathBuf {
    dir.join("content")
}

/// Copies and unpacks a plugin into `dir`.
pub async fn install(source: &Source, content_type: ContentType, dir: &Path) -> Result<Copied> {
    let download = dir.join("download");
    let staged = dir.join("staged");
    let complete = path(dir);
    files::create_dir(dir)?;

    let copied = source.copy_to(&download, MAX_FILE_BYTES).await?;
    let unpacked = files::blocking(move || {
        let plugin = staged.join(FOLDER);
        let unpacked = match content_type {
            ContentType::Zip => archive::extract(&download, &plugin),
            ContentType::Jar => archive::check(&download)
                .and_then(|()| files::create_dir(&plugin))
                .and_then(|()| files::rename(&download, &plugin.join("plugin.jar"))),
        };
        // A JAR has moved already.
        let _ = std::fs::remove_file(&download);
        unpacked.and_then(|()| files::remove_dir(&complete)).and_then(|()| files::rename(&staged, &complete))
    });

    unpacked.await.map_err(|error| Error::Invalid(format!("{source}: {error}")))?;
    Ok(copied)
}
