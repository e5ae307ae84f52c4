//! Java and the class path of a worker.

use std::path::PathBuf;

use crate::error::{Error, Result};
use crate::iam;
use crate::java::{self, Java, Repository, Source};

/// The lock file of Kafka Connect's jars.
pub const JARS: &str = include_str!("../../connect/jars.lock");
/// The main class for a managed cluster.
const SOURCES: &[Source] = &[("ManagedWorker.java", include_str!("../../connect/src/ManagedWorker.java"))];

#[derive(Clone)]
pub struct Jars {
    pub java: PathBuf,
    pub class_path: Vec<PathBuf>,
}

impl Jars {
    /// Fetches and compiles what the cache lacks.
    ///
    /// # Errors
    /// [`Error::Invalid`] if Java or a jar is unavailable.
    pub async fn prepare(uses_iam: bool, is_managed: bool) -> Result<Jars> {
        let unavailable = |error: java::Error| Error::Invalid(error.to_string());
        let java = Java::find().await.map_err(unavailable)?;
        let repository = Repository::from_env().map_err(unavailable)?;

        let mut class_path = Vec::new();
        for lock in [JARS].into_iter().chain(uses_iam.then_some(iam::JARS)) {
            class_path.extend(repository.fetch(lock, |_, _| {}).await.map_err(unavailable)?);
        }

        if is_managed {
            let compiled = java.compile("millrace-connect.jar", SOURCES, &class_path, repository.cache()).await;
            class_path.push(compiled.map_err(unavailable)?);
        }
        Ok(Jars { java: java.program().to_owned(), class_path })
    }
}

pub async fn fill_cache() -> Result<()> {
    for uses_iam in [false, true] {
        Jars::prepare(uses_iam, true).await?;
    }
    Ok(())
}
