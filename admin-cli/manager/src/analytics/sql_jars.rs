//! Copies the jars with further connectors, formats and functions for SQL.

use std::path::{Path, PathBuf};

use crate::error::{Result, ensure};
use crate::source::{MAX_FILE_BYTES, Source};

const MAX_JARS: usize = 32;

/// Copies each location, a path or `s3://BUCKET/KEY`, into `dir`, and returns the copies.
pub async fn load(locations: &[String], dir: &Path) -> Result<Vec<PathBuf>> {
    ensure!(locations.len() <= MAX_JARS, "SQL takes at most {MAX_JARS} jars; combine them");

    let mut copies = Vec::new();
    for (index, location) in locations.iter().enumerate() {
        let source = Source::from_argument(location)?;
        let copy = dir.join(format!("extra-{index}.jar"));
        source.copy_to(&copy, MAX_FILE_BYTES).await?;

        let is_archive = std::fs::File::open(&copy).is_ok_and(|file| zip::ZipArchive::new(file).is_ok());
        ensure!(is_archive, "{source} is not a jar");
        copies.push(copy);
    }
    Ok(copies)
}
