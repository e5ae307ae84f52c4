//! The command line of Apache Kafka 4.3.1, fetched by Maven into the cache folder.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::Context;

use super::spec::Spec;
use super::{cache_dir, repo_root, require};

const VERSION: &str = "4.3.1";
/// Of `software.amazon.msk:aws-msk-iam-auth`; `suites/msk/pom.xml` and `suites/lib.sh` name the same.
const MSK_VERSION: &str = "2.3.6";
/// Any cluster id will do; a fixed one keeps runs alike.
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
/// What the start script of Kafka's distribution gives to the JVM.
const JVM_FLAGS: [&str; 6] = [
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
];
const LOG4J: &str = "rootLogger.level=INFO
rootLogger.appenderRef.stdout.ref=STDOUT
appender.console.type=Console
appender.console.name=STDOUT
appender.console.layout.type=PatternLayout
appender.console.layout.pattern=[%d] %p %m (%c)%n
";

/// The folder with Kafka's jars; Maven fills it on first use.
pub fn jars() -> anyhow::Result<PathBuf> {
    fetched("tests/conformance/pom.xml", &format!("kafka-{VERSION}"), &format!("kafka-tools-{VERSION}.jar"))
}

/// The same for what clients of Amazon MSK have beside them.
pub fn msk_jars() -> anyhow::Result<PathBuf> {
    fetched("tests/suites/msk/pom.xml", &format!("msk-{MSK_VERSION}"), &format!("aws-msk-iam-auth-{MSK_VERSION}.jar"))
}

/// The jars that a Maven file names, in a folder of the cache; `mark` is one of them.
fn fetched(pom: &str, folder: &str, mark: &str) -> anyhow::Result<PathBuf> {
    require::program("java");
    require::program("mvn");
    // Tests that begin together would fill the same folder, and take it away from each other.
    fs::create_dir_all(cache_dir())?;
    let turn = fs::File::create(cache_dir().join("maven.lock"))?;
    turn.lock()?;
    let libs = cache_dir().join(folder).join("libs");
    if libs.join(mark).exists() {
        return Ok(libs);
    }
    // Renamed when it is complete, so that nobody starts with half of it.
    let part = cache_dir().join(folder).join(format!("libs.{}", std::process::id()));
    let ok = Command::new("bash")
        .arg(repo_root().join("tests/retry.sh"))
        .args(["mvn", "-q", "-f"])
        .arg(repo_root().join(pom))
        .args(["dependency:copy-dependencies", "-DincludeScope=runtime"])
        .arg(format!("-DoutputDirectory={}", part.display()))
        .stdin(Stdio::null())
        .status()
        .context("mvn")?;
    anyhow::ensure!(ok.success(), "mvn could not fetch {folder}");
    if libs.exists() {
        fs::remove_dir_all(&libs)?;
    }
    fs::rename(&part, &libs)?;
    Ok(libs)
}

/// Runs one of Kafka's command line tools to its end, behind the words of `wrapper`; returns what it printed.
pub fn tool<S: AsRef<str>>(wrapper: &[&str], class: &str, args: &[S]) -> anyhow::Result<String> {
    run(wrapper, &format!("{}/*", jars()?.display()), class, args)
}

/// As [`tool`], with the library that logs in to Amazon MSK.
pub fn msk_tool<S: AsRef<str>>(wrapper: &[&str], class: &str, args: &[S]) -> anyhow::Result<String> {
    run(wrapper, &format!("{}/*:{}/*", jars()?.display(), msk_jars()?.display()), class, args)
}

fn run<S: AsRef<str>>(wrapper: &[&str], classes: &str, class: &str, args: &[S]) -> anyhow::Result<String> {
    // What runs for a second has no use for the better compiler.
    let java = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classes, class];
    let mut words = [wrapper, &java].concat();
    words.extend(args.iter().map(AsRef::as_ref));
    let out = Command::new(words[0]).args(&words[1..]).stdin(Stdio::null()).output().context("java")?;
    anyhow::ensure!(out.status.success(), "{class}: {}", String::from_utf8_lossy(&out.stderr));
    Ok(String::from_utf8_lossy(&out.stdout).into_owned())
}

fn properties(spec: &Spec) -> String {
    let (host, controller) = (spec.host, spec.controller_port);
    let node = spec.setting("node.id").unwrap_or("0");
    let defaults = [
        ("process.roles", "broker,controller".to_owned()),
        ("listeners", format!("PLAINTEXT://{},CONTROLLER://{host}:{controller}", spec.addr())),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned()),
        ("log.dirs", spec.data_dir().display().to_string()),
    ];
    let voters = ("controller.quorum.voters", format!("{node}@{host}:{controller}"));
    let defaults = defaults.into_iter().chain(quorum(spec).is_none().then_some(voters));
    let own = ["log.dirs", "flush.policy", "memory.limit", "http.listeners"];
    let mut lines: Vec<String> = defaults
        .filter(|(key, _)| own.contains(key) || spec.setting(key).is_none())
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    lines.extend(spec.settings.iter().filter(|(k, _)| !own.contains(&k.as_str())).map(|(k, v)| format!("{k}={v}")));
    lines.join("\n") + "\n"
}

/// Whether the node founds a quorum whose voters can change (KIP-853), or joins one. Here the founder is a broker as well.
fn quorum(spec: &Spec) -> Option<&'static str> {
    spec.setting("controller.quorum.bootstrap.servers")?;
    Some(if spec.setting("process.roles") == Some("controller") { "--no-initial-controllers" } else { "--standalone" })
}

/// Formats the data directory when it is new, and returns the command that runs the broker.
pub fn command(spec: &Spec) -> anyhow::Result<Vec<String>> {
    let libs = jars()?;
    let home = spec.dir.path();
    fs::create_dir_all(home)?;
    let config = home.join("server.properties");
    fs::write(&config, properties(spec))?;
    fs::write(home.join("log4j2.properties"), LOG4J)?;
    let classpath = format!("{}/*", libs.display());
    if !spec.data_dir().join("meta.properties").exists() {
        let out = Command::new("java")
            .args([
                "-XX:TieredStopAtLevel=1",
                "-cp",
                &classpath,
                "kafka.tools.StorageTool",
                "format",
                "-t",
                CLUSTER_ID,
                "-c",
            ])
            .arg(&config)
            .args(quorum(spec))
            .args(spec.first_users.iter().flat_map(|user| ["--add-scram", user]))
            .stdin(Stdio::null())
            .output()
            .context("java")?;
        anyhow::ensure!(out.status.success(), "format: {}", String::from_utf8_lossy(&out.stderr));
    }
    let mut command = vec!["java".to_owned(), format!("-Xmx{0}m", spec.heap_mib), format!("-Xms{0}m", spec.heap_mib)];
    command.extend(JVM_FLAGS.map(str::to_owned));
    command.push(format!("-Dlog4j2.configurationFile={}", home.join("log4j2.properties").display()));
    command.extend(["-cp".to_owned(), classpath, "kafka.Kafka".to_owned(), config.display().to_string()]);
    Ok(command)
}
