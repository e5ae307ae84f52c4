//! The entry point of both binaries: load the configuration, start, serve, and stop on a signal.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches};
use millrace_config::{ConfigError, Container, LiveConfig, Settings, check_report, print, utf8_variables};
use millrace_logging::{Loggers, ROOT, format_line};
use millrace_store::{allocator_options, end_process};
use millrace_tasks::{critical_failure, install_panic_hook};
use tokio::signal::unix::{SignalKind, signal};

use super::args::Args;
use super::node::{is_new, start};
use super::{StartError, file_limit, storage_tool};
use crate::revisions::LocalRevision;

/// Threads for blocking disk I/O. Each uses memory only while it is in use.
const BLOCKING_THREADS: usize = 64;

/// Without optimization, a schema at the nesting limit needs more than the default of 2 MiB. Unused pages cost no memory.
const STACK_BYTES: usize = 8 << 20;

/// How long a node may take to join the cluster with a revision that it has not run before.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(300);

/// How a run ends without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exit {
    Stopped,
    /// Re-execute the binary, for example to apply another configuration revision.
    Restart,
}

/// The two binaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// `millrace-broker`: runs the roles in `process.roles`.
    Broker,
    /// `millrace-controller`: runs only a controller.
    Controller,
}

impl Program {
    fn name(self) -> &'static str {
        match self {
            Program::Broker => "millrace-broker",
            Program::Controller => "millrace-controller",
        }
    }

    fn command(self) -> clap::Command {
        let command = Args::command().name(self.name());
        match self {
            Program::Broker => command,
            Program::Controller => command
                .about(
                    "A controller-only node. It takes the settings of millrace-broker, and listens on localhost:9093",
                )
                .long_about(None)
                .after_help("Example:\n  millrace-controller controller.properties"),
        }
    }
}

/// The defaults of `millrace-controller`.
const CONTROLLER_DEFAULTS: [(&str, &str); 3] = [
    ("process.roles", "controller"),
    ("controller.listener.names", "CONTROLLER"),
    ("listeners", "CONTROLLER://localhost:9093"),
];

/// Parses the arguments, runs the program and exits the process.
pub fn main(program: Program) -> ! {
    let matches = program.command().get_matches();
    let args = Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // Resolve the path now: it is lost if the binary is replaced while it runs.
    let path = std::env::current_exe();
    let result = match (run(program, args), path) {
        (Ok(Exit::Restart), Ok(path)) => Err(reexec(&path)),
        (Ok(Exit::Restart), Err(error)) => Err(StartError::part("restart", error)),
        (result, _) => result,
    };
    if let Err(error) = &result {
        eprintln!("{}: {error}", program.name());
    }
    end_process(u8::from(result.is_err()))
}

/// Re-executes the binary with the same arguments, environment and process id, so a supervisor sees no exit. Returns
/// only on failure.
fn reexec(path: &Path) -> StartError {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = Command::new(path).arg0(name).args(arguments).exec();
    StartError::part("restart", format!("{}: {error}", path.display()))
}

/// Loads a program's settings.
///
/// # Errors
/// Those of [`Settings::load`], or a role that the program does not support.
pub fn settings(
    program: Program,
    file: Option<&Path>,
    variables: &[(String, String)],
    overrides: &[String],
) -> Result<Settings, ConfigError> {
    let gather = |overrides: &[String]| Settings::load(file, variables.iter().cloned(), overrides);
    let settings = gather(overrides)?;
    if program == Program::Broker {
        return Ok(settings);
    }

    let missing = CONTROLLER_DEFAULTS.iter().filter(|(key, _)| settings.explicit(key).is_none());
    let given = missing.map(|(key, value)| format!("{key}={value}"));
    let settings = gather(&overrides.iter().cloned().chain(given).collect::<Vec<_>>())?;
    match settings.explicit("process.roles") {
        Some(roles) if roles.value.trim() != "controller" => Err(ConfigError::Invalid(format!(
            "process.roles={}: this program runs only a controller; start millrace-broker for other roles",
            roles.value
        ))),
        _ => Ok(settings),
    }
}

fn run(program: Program, mut args: Args) -> Result<Exit, StartError> {
    if args.query_worker {
        return millrace_firehose::run_query_worker()
            .map(|()| Exit::Stopped)
            .map_err(|error| StartError::part("query", error));
    }
    if args.encoding_worker {
        return millrace_console::run_encoding_worker()
            .map(|()| Exit::Stopped)
            .map_err(|error| StartError::part("encoding", error));
    }
    if let Some(request) = &args.storage_tool {
        return storage_tool::run(request).map(|()| Exit::Stopped);
    }

    let mut variables = utf8_variables(std::env::vars_os())?;
    let mut new_cluster_id = None;
    if args.container {
        let container = Container::read(Path::new("/"), variables)?;
        args.file = args.file.or(container.file);
        args.add_scram.extend(container.add_scram);
        variables = container.variables;
        new_cluster_id = container.new_cluster_id;
    }

    let loaded = settings(program, args.file.as_deref(), &variables, &args.overrides);
    if args.check_config {
        let lenient = || Settings::load_valid(args.file.as_deref(), variables.iter().cloned(), &args.overrides);
        let (settings, refused) = match loaded {
            Err(ConfigError::Unknown { .. } | ConfigError::Value { .. }) => lenient()?,
            loaded => (loaded?, Vec::new()),
        };
        let (report, is_accepted) =
            check_report(if args.container { settings.with_container_defaults() } else { settings }, refused);
        print!("{report}");
        let refusal = ConfigError::Invalid("correct the refused settings".to_owned());
        return if is_accepted { Ok(Exit::Stopped) } else { Err(refusal.into()) };
    }

    let settings = loaded?;
    let settings = if args.container { settings.with_container_defaults() } else { settings };
    let cluster_id = args.cluster_id.filter(|id| !id.is_empty()).or_else(|| settings.cluster_id().map(str::to_owned));
    let settings = settings.with_initial_users(&args.add_scram)?;
    let own = LiveConfig::new(settings.clone())?.current();
    let cluster_id = cluster_id.or(new_cluster_id.filter(|_| is_new(&own)));
    let mut copy = LocalRevision::read(&own)?;
    if args.print_config {
        print!("{}", print(&copy.overlay(settings)?));
        return Ok(Exit::Stopped);
    }

    let loggers = Arc::new(install_log(&settings, &variables));
    install_panic_hook();
    tracing::debug!(options = allocator_options(), "allocator");
    file_limit::raise_limit();
    copy.record_start()?;

    let limit = copy.is_trial().then_some(TRIAL_TIMEOUT);
    let result = copy.overlay(settings).map_err(StartError::from);
    let kafka_line = args.container.then(|| kafka_ready_line(own.node_id));
    let result = result.and_then(|settings| run_node(serve(settings, cluster_id, loggers, limit, kafka_line)));
    let Err(error) = result else { return result };

    // The file records whether the node joined the cluster with the new revision.
    let mut copy = LocalRevision::read(&own)?;
    if copy.awaits_restart() {
        return Ok(Exit::Restart);
    }
    if !copy.is_trial() {
        return Err(error);
    }

    tracing::warn!(%error, "failed to start with the new configuration; restarting with the previous one");
    copy.reject(&error.to_string())?;
    Ok(Exit::Restart)
}

/// The phrases of Kafka's log that Testcontainers and start scripts wait for.
fn kafka_ready_line(node_id: i32) -> String {
    format!(
        "for tools that wait for Kafka's log: Transitioning from RECOVERY to RUNNING; Kafka Server started; \
         [KafkaServer id={node_id}] started (kafka.server.KafkaServer)"
    )
}

/// Runs the node on a new runtime until it stops, or a critical task panics.
fn run_node(node: impl Future<Output = Result<Exit, StartError>>) -> Result<Exit, StartError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("broker")
        .thread_stack_size(STACK_BYTES)
        .max_blocking_threads(BLOCKING_THREADS)
        .build()
        .map_err(|error| StartError::part("threads", error))?;

    let result = runtime.block_on(async {
        // A graceful shutdown could wait for the dead task, or mark half-changed state as clean.
        tokio::select! {
            biased;
            panic = critical_failure() => Err(StartError::part("background task", panic)),
            result = node => result,
        }
    });

    // All durable state is on disk by now, so blocked threads need not be joined.
    runtime.shutdown_background();
    millrace_security::audit::flush();
    result
}

/// Installs logging, with levels from the environment variables of the official Kafka image.
fn install_log(settings: &Settings, variables: &[(String, String)]) -> Loggers {
    let variable = |name: &str| variables.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
    let root = variable("KAFKA_LOG4J_ROOT_LOGLEVEL").map(|level| format!("{ROOT}={level}"));
    let others = variable("KAFKA_LOG4J_LOGGERS").unwrap_or_default().split(',');
    Loggers::install(root.as_deref().into_iter().chain(others), is_json(settings))
}

fn is_json(settings: &Settings) -> bool {
    settings.explicit("logging.format").is_some_and(|format| format.value.trim() == "json")
}

async fn serve(
    settings: Settings,
    cluster_id: Option<String>,
    loggers: Arc<Loggers>,
    limit: Option<Duration>,
    kafka_line: Option<String>,
) -> Result<Exit, StartError> {
    let part = |error| StartError::part("signals", error);
    let mut terminate = signal(SignalKind::terminate()).map_err(part)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(part)?;
    let json = is_json(&settings);
    let running = tokio::select! {
        started = start(settings, cluster_id, loggers) => started?,
        _ = terminate.recv() => return Ok(Exit::Stopped),
        _ = interrupt.recv() => return Ok(Exit::Stopped),
        why = startup_timeout(limit) => return Err(why),
    };

    let print_ready = async {
        let print = |line| println!("{}", format_line(line, json));
        running.announce(|ready| std::iter::once(ready).chain(kafka_line).for_each(print)).await;
        std::future::pending::<()>().await;
    };

    let end = tokio::select! {
        _ = terminate.recv() => Exit::Stopped,
        _ = interrupt.recv() => Exit::Stopped,
        why = running.failed() => return Err(why),
        () = running.must_restart() => Exit::Restart,
        () = print_ready => Exit::Stopped,
    };

    tracing::info!("stopping");
    // A second signal skips the graceful shutdown.
    tokio::select! {
        stopped = running.stop() => {
            tracing::info!("stopped");
            match stopped {
                // A damaged store may fail to close; the next start deals with it.
                Err(error) if end == Exit::Restart => tracing::warn!(%error, "restarting after an unclean stop"),
                stopped => stopped?,
            }
            Ok(end)
        }
        _ = terminate.recv() => Ok(Exit::Stopped),
        _ = interrupt.recv() => Ok(Exit::Stopped),
    }
}

/// Resolves when the startup timeout expires.
async fn startup_timeout(limit: Option<Duration>) -> StartError {
    let Some(limit) = limit else { return std::future::pending().await };
    tokio::time::sleep(limit).await;
    StartError::part("start", format!("the node did not join the cluster within {} s", limit.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(overrides: &[&str]) -> Result<Settings, ConfigError> {
        let overrides: Vec<String> = overrides.iter().map(|s| (*s).to_owned()).collect();
        settings(Program::Controller, None, &[], &overrides)
    }

    #[test]
    fn the_controller_binary_has_defaults_and_rejects_other_roles() {
        let settings = given(&[]).unwrap();
        assert_eq!(settings.explicit("listeners").unwrap().value, "CONTROLLER://localhost:9093");
        let settings = given(&["listeners=CONTROLLER://:7"]).unwrap();
        assert_eq!(settings.explicit("listeners").unwrap().value, "CONTROLLER://:7");
        let error = given(&["process.roles=broker,controller"]).unwrap_err().to_string();
        assert!(error.contains("millrace-broker"), "{error}");
    }
}
