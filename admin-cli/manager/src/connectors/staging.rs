//! Passes plugins to pods through S3, so that a worker can start while the manager is down.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::plugin::{self, ContentType};
use crate::error::{Context, Result};
use crate::kubernetes::StateDir;
use crate::source::Source;
use crate::{archive, files};

/// With this first argument, `millrace` runs [`fetch_plugins`] for the others.
pub const FETCH_ARGUMENT: &str = "--fetch-plugins";
/// In the connector's directory. It has a file for each uploaded plugin.
const UPLOADED: &str = "uploaded";

/// Uploads an installed plugin once, and returns its URL. `dir` is the connector's directory.
pub async fn upload(state: &StateDir, dir: &Path, id: &str, installed: PathBuf) -> Result<String> {
    let key = format!("{id}.zip");
    let marker = dir.join(UPLOADED).join(id);

    if !marker.exists() {
        let packed = dir.join("upload.zip");
        let target = packed.clone();
        files::blocking(move || archive::pack(&installed.join(plugin::FOLDER), &target).at(&target)).await?;
        state.upload(&packed, &key).await?;
        std::fs::remove_file(&packed).at(&packed)?;

        files::create_dir(&dir.join(UPLOADED))?;
        files::write(&marker, "")?;
    }
    Ok(state.url(&key))
}

/// The directory into which [`fetch_plugins`] installs a plugin.
pub fn target(working_dir: &Path, number: usize) -> PathBuf {
    working_dir.join(format!("plugin-{number}"))
}

/// Installs the plugins at these URLs below the working directory.
pub fn fetch_plugins(urls: &[OsString]) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("failed to start")?;
    let dir = std::env::current_dir().context("no working directory")?;

    for (number, url) in urls.iter().enumerate() {
        let source = Source::from_argument(&url.to_string_lossy())?;
        runtime.block_on(plugin::install(&source, ContentType::Zip, &target(&dir, number)))?;
    }
    Ok(())
}
