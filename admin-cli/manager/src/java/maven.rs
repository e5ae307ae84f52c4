//! Has the user's `mvn` download jars. It knows their repositories, mirrors, passwords and proxies.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;

use super::Error;
use super::lock::Jar;
use super::runtime::output;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
const REMEDY: &str = "Install Maven (the package maven), or set MILLRACE_MAVEN_REPOSITORY to the URL of Maven Central or \
                      of a mirror.";

/// Returns a directory with the jars. `progress` gets the bytes of those that have arrived in `local`.
pub async fn download(jars: &[&Jar<'_>], local: &Path, progress: impl Fn(u64)) -> Result<TempDir, Error> {
    let failed = |why: &str| Error::new(format!("cannot download {} jars: {why}", jars.len()), REMEDY);
    let project = tempfile::tempdir().map_err(|error| failed(&error.to_string()))?;
    std::fs::write(project.path().join("pom.xml"), pom(jars)).map_err(|error| failed(&error.to_string()))?;

    let dir = project.path().to_owned();
    let arguments = ["--batch-mode", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory=."];
    let mut maven = std::pin::pin!(output(Path::new("mvn"), |mvn| mvn.args(arguments).current_dir(dir)));
    let ended = loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut maven).await {
            Ok(ended) => break ended,
            Err(_) => progress(jars.iter().filter(|jar| local.join(jar.path).exists()).map(|jar| jar.bytes).sum()),
        }
    };

    match ended {
        Ok(output) if output.status.success() => Ok(project),
        Ok(output) => {
            let log = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            // Maven reports the cause only as text.
            let cause = log.lines().find(|line| line.contains("ERROR")).or(log.lines().last()).unwrap_or_default();
            let remedy = "Correct Maven's settings, or set MILLRACE_MAVEN_REPOSITORY to the URL of a Maven repository.";
            Err(Error::new(format!("mvn failed: {cause}"), remedy))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Err(failed("there is no mvn on PATH")),
        Err(error) => Err(failed(&format!("mvn does not start: {error}"))),
    }
}

/// A project that depends on exactly `jars`.
fn pom(jars: &[&Jar<'_>]) -> String {
    let dependencies: String = jars.iter().filter_map(|jar| dependency(jar.path)).collect();
    format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>millrace</groupId><artifactId>jars</artifactId>\
         <version>1</version><dependencies>{dependencies}</dependencies></project>"
    )
}

/// `path` is `GROUP/ARTIFACT/VERSION/ARTIFACT-VERSION[-CLASSIFIER].jar`.
fn dependency(path: &str) -> Option<String> {
    let [file, version, artifact, group] = path.rsplitn(4, '/').collect::<Vec<_>>()[..] else { return None };
    let classifier = file.strip_prefix(&format!("{artifact}-{version}"))?.strip_suffix(".jar")?.trim_start_matches('-');
    Some(format!(
        "<dependency><groupId>{}</groupId><artifactId>{artifact}</artifactId><version>{version}</version>\
         <classifier>{classifier}</classifier><exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId>\
         </exclusion></exclusions></dependency>",
        group.replace('/', ".")
    ))
}
