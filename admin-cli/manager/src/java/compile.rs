//! Compiles embedded Java sources into a jar in the cache, so that building Millrace needs no Java.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};

use super::lock::{SHORT_DIGEST_DIGITS, hex};
use super::runtime::{INSTALL, MIN_VERSION, output};
use super::{Error, Java, class_path};
use crate::archive::pack;

/// A file's path in the jar and its text. Files that do not end in `.java` are resources.
pub type Source = (&'static str, &'static str);

impl Java {
    /// Returns the jar `name`, and builds it unless `cache` has one from the same sources and `jars`.
    ///
    /// # Errors
    /// If this Java has no compiler, or the cache is not writable.
    pub async fn compile(
        &self,
        name: &str,
        sources: &[Source],
        jars: &[PathBuf],
        cache: &Path,
    ) -> Result<PathBuf, Error> {
        let libraries = class_path(jars);
        let mut digest = Context::new(&SHA256);
        digest.update(libraries.as_encoded_bytes());
        for part in sources.iter().flat_map(|(path, text)| [path, text]) {
            digest.update(part.as_bytes());
        }
        let dir = cache.join("jars").join(&hex(digest.finish())[..SHORT_DIGEST_DIGITS]);
        let jar = dir.join(name);
        if jar.is_file() {
            return Ok(jar);
        }

        let scratch =
            fs::create_dir_all(&dir).and_then(|()| tempfile::tempdir_in(&dir)).map_err(Error::in_cache(&dir))?;
        let root = scratch.path().join("root");
        write_sources(&root, sources).map_err(Error::in_cache(&root))?;
        // Debian's JRE has the compiler's module too, but neither `javac` nor the data for `--release`.
        let version = MIN_VERSION.to_string();
        let output = output(self.program(), |javac| {
            javac.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-m", "jdk.compiler/com.sun.tools.javac.Main"]);
            javac.args(["-source", &version, "-target", &version, "-proc:none", "-nowarn", "-encoding", "UTF-8"]);
            javac.args(["-d", ".", "-cp"]).arg(libraries).current_dir(&root);
            javac.args(sources.iter().map(|(path, _)| path).filter(|path| path.ends_with(".java")))
        });
        let failed =
            |why: &str| Error::new(format!("{} cannot compile {name}: {why}", self.program().display()), INSTALL);
        let output = output.await.map_err(|error| failed(&error.to_string()))?;
        if !output.status.success() {
            return Err(failed(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim()));
        }
        // Concurrent builds produce equivalent jars, so either rename may win.
        let built = scratch.path().join(name);
        pack(&root, &built).and_then(|()| millrace_files::rename(&built, &jar)).map_err(Error::in_cache(&jar))?;
        Ok(jar)
    }
}

fn write_sources(root: &Path, sources: &[Source]) -> io::Result<()> {
    for (path, text) in sources {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap_or(root))?;
        fs::write(path, text)?;
    }
    Ok(())
}
