//! The Flink plugin that stores checkpoints in S3. As a plugin, it shares no library with a job.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::runner::{Release, Runner};
use crate::error::{Context, Error, Result};
use crate::java::{self, Java, Repository, Source};
use crate::s3;

const JARS: &str = include_str!("../../flink/s3/jars.lock");
const SOURCES: [Source; 5] = [
    ("S3FileSystem.java", include_str!("../../flink/s3/src/S3FileSystem.java")),
    ("S3FileSystemFactory.java", include_str!("../../flink/s3/src/S3FileSystemFactory.java")),
    ("S3Input.java", include_str!("../../flink/s3/src/S3Input.java")),
    ("S3Output.java", include_str!("../../flink/s3/src/S3Output.java")),
    ("META-INF/services/org.apache.flink.core.fs.FileSystemFactory", "millrace.s3.S3FileSystemFactory\n"),
];

/// Builds it unless the cache has it. Returns the variables with which Flink loads it and reaches S3.
pub async fn prepare(release: Release, runner: &Runner) -> Result<Vec<(OsString, OsString)>> {
    let base = match release {
        Release::V1_20 => include_str!("../../flink/s3/1.20/ObjectStore.java"),
        Release::V2_2 => include_str!("../../flink/s3/2.2/ObjectStore.java"),
    };
    let sources = [&SOURCES[..], &[("ObjectStore.java", base)]].concat();

    let unavailable = |error: java::Error| Error::Failed(error.to_string());
    let repository = Repository::from_env().map_err(unavailable)?;
    let mut jars = repository.fetch(JARS, |_, _| {}).await.map_err(unavailable)?;
    let class_path = [&jars, runner.jars()].concat();
    let java = Java::find().await.map_err(unavailable)?;
    let own = java.compile("millrace-s3.jar", &sources, &class_path, repository.cache()).await.map_err(unavailable)?;

    let plugins = own.with_file_name("plugins");
    jars.push(own);
    link(&jars, &plugins.join("s3")).at(&plugins)?;

    // The names without a prefix belong to the job.
    Ok(s3::variables("MILLRACE_").into_iter().chain([("FLINK_PLUGINS_DIR".into(), plugins.into())]).collect())
}

/// Writes nothing if the links exist, because the cache may be read-only.
fn link(jars: &[PathBuf], dir: &Path) -> io::Result<()> {
    for jar in jars {
        let link = dir.join(jar.file_name().unwrap_or_default());
        if link.is_symlink() {
            continue;
        }

        std::fs::create_dir_all(dir)?;
        match std::os::unix::fs::symlink(jar, link) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            linked => linked?,
        }
    }
    Ok(())
}
