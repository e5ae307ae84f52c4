//! The programs: they read their configuration, start, serve, and stop on a signal.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches};
use millrace_config::{ConfigError, LiveConfig, Settings, print, readable};
use millrace_core::logging::{Loggers, ROOT, as_line};
use millrace_store::{allocator_options, end_process};
use tokio::signal::unix::{SignalKind, signal};

use super::args::Args;
use super::node::start;
use super::{StartError, file_limit, storage_tool};
use crate::revisions::OwnCopy;

/// Threads for work that waits for the disk; each costs memory only while it is in use.
const BLOCKING_THREADS: usize = 64;

/// How long a node may take to take part with a revision that it has not run before.
const TRIAL_LIMIT: Duration = Duration::from_secs(300);

/// How a process ends that has no error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Stopped,
    /// The same program starts anew, with another revision of the cluster's configuration.
    Again,
}

/// One of the two programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// `millrace-broker`: whatever `process.roles` says.
    Broker,
    /// `millrace-controller`: a controller and nothing else.
    Controller,
}

impl Program {
    fn name(self) -> &'static str {
        match self {
            Program::Broker => "millrace-broker",
            Program::Controller => "millrace-controller",
        }
    }
}

/// What `millrace-controller` takes for granted where nothing else is set.
const CONTROLLER_DEFAULTS: [(&str, &str); 3] = [
    ("process.roles", "controller"),
    ("controller.listener.names", "CONTROLLER"),
    ("listeners", "CONTROLLER://localhost:9093"),
];

/// Runs a program from its arguments to its end, and ends the process.
pub fn main(program: Program) -> ! {
    let matches = Args::command().name(program.name()).get_matches();
    let args = match Args::from_arg_matches(&matches) {
        Ok(args) => args,
        Err(error) => error.exit(),
    };
    // A program file that is replaced while it runs has no path of its own any more.
    let path = std::env::current_exe();
    let result = match (run(program, args), path) {
        (Ok(End::Again), Ok(path)) => Err(start_again(&path)),
        (Ok(End::Again), Err(error)) => Err(StartError::part("restart", error)),
        (result, _) => result,
    };
    if let Err(error) = &result {
        eprintln!("{}: {error}", program.name());
    }
    end_process(u8::from(result.is_err()))
}

/// Makes this process the same program anew, with the same arguments, environment and process id: whoever supervises it
/// notices nothing. Returns only if that fails.
fn start_again(path: &Path) -> StartError {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = Command::new(path).arg0(name).args(arguments).exec();
    StartError::part("restart", format!("{}: {error}", path.display()))
}

/// The settings of a program.
///
/// # Errors
/// Those of [`Settings::gather`]; a role that the program does not have.
pub fn settings(
    program: Program,
    file: Option<&Path>,
    variables: &[(String, String)],
    overrides: &[String],
) -> Result<Settings, ConfigError> {
    let gather = |overrides: &[String]| Settings::gather(file, variables.iter().cloned(), overrides);
    let settings = gather(overrides)?;
    if program == Program::Broker {
        return Ok(settings);
    }
    let missing = CONTROLLER_DEFAULTS.iter().filter(|(key, _)| settings.own(key).is_none());
    let given = missing.map(|(key, value)| format!("{key}={value}"));
    let settings = gather(&overrides.iter().cloned().chain(given).collect::<Vec<_>>())?;
    match settings.own("process.roles") {
        Some(roles) if roles.value.trim() != "controller" => Err(ConfigError::Together(format!(
            "process.roles={}: this program is a controller alone; start millrace-broker for other roles",
            roles.value
        ))),
        _ => Ok(settings),
    }
}

fn run(program: Program, args: Args) -> Result<End, StartError> {
    if let Some(request) = &args.storage_tool {
        return storage_tool::run(request).map(|()| End::Stopped);
    }
    let variables = readable(std::env::vars_os())?;
    let settings = settings(program, args.file.as_deref(), &variables, &args.overrides)?;
    let settings = if args.container { settings.with_container_defaults() } else { settings };
    let cluster_id = args.cluster_id.or_else(|| settings.cluster_id().map(str::to_owned));
    let settings = settings.with_first_users(&args.add_scram)?;
    let own = LiveConfig::new(settings.clone())?.current();
    let mut copy = OwnCopy::read(&own)?;
    if args.print_config {
        print!("{}", print(&copy.over(settings)?));
        return Ok(End::Stopped);
    }
    let loggers = Arc::new(install_log(&settings, &variables));
    tracing::debug!(options = allocator_options(), "allocator");
    file_limit::raise_limit();
    copy.begin()?;
    let limit = copy.is_trial().then_some(TRIAL_LIMIT);
    let result = copy.over(settings).map_err(StartError::from);
    let result = result.and_then(|settings| attend(settings, cluster_id, loggers, limit));
    let Err(error) = result else { return result };
    // Whether it took part with the new revision stands in the file.
    let mut copy = OwnCopy::read(&own)?;
    if !copy.is_trial() {
        return Err(error);
    }
    tracing::warn!(%error, "this node does not start with the new configuration, and starts with the former one");
    copy.refuse(&error.to_string())?;
    Ok(End::Again)
}

/// Runs the node until it ends.
fn attend(
    settings: Settings,
    cluster_id: Option<String>,
    loggers: Arc<Loggers>,
    limit: Option<Duration>,
) -> Result<End, StartError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("broker")
        .max_blocking_threads(BLOCKING_THREADS)
        .build()
        .map_err(|error| StartError::part("threads", error))?;
    let result = runtime.block_on(serve(settings, cluster_id, loggers, limit));
    // What must be kept is on the disk by now; threads that still wait for something are not waited for.
    runtime.shutdown_background();
    result
}

/// Begins the log, with the levels that the variables of the official Kafka image give.
fn install_log(settings: &Settings, variables: &[(String, String)]) -> Loggers {
    let variable = |name: &str| variables.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
    let root = variable("KAFKA_LOG4J_ROOT_LOGLEVEL").map(|level| format!("{ROOT}={level}"));
    let others = variable("KAFKA_LOG4J_LOGGERS").unwrap_or_default().split(',');
    Loggers::install(root.as_deref().into_iter().chain(others), is_json(settings))
}

/// Whether programs read the log.
fn is_json(settings: &Settings) -> bool {
    settings.own("logging.format").is_some_and(|format| format.value.trim() == "json")
}

async fn serve(
    settings: Settings,
    cluster_id: Option<String>,
    loggers: Arc<Loggers>,
    limit: Option<Duration>,
) -> Result<End, StartError> {
    let part = |error| StartError::part("signals", error);
    let mut terminate = signal(SignalKind::terminate()).map_err(part)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(part)?;
    let json = is_json(&settings);
    let running = tokio::select! {
        started = start(settings, cluster_id, loggers) => started?,
        _ = terminate.recv() => return Ok(End::Stopped),
        _ = interrupt.recv() => return Ok(End::Stopped),
        why = over(limit) => return Err(why),
    };
    let tell = async {
        println!("{}", as_line(running.ready().await, json));
        std::future::pending::<()>().await;
    };
    let end = tokio::select! {
        _ = terminate.recv() => End::Stopped,
        _ = interrupt.recv() => End::Stopped,
        why = running.failed() => return Err(why),
        () = running.must_restart() => End::Again,
        () = tell => End::Stopped,
    };
    tracing::info!("stopping");
    // Whoever asks twice does not want to wait.
    tokio::select! {
        stopped = running.stop() => {
            tracing::info!("stopped");
            match stopped {
                // A damaged store may fail to close; the next start deals with it.
                Err(error) if end == End::Again => tracing::warn!(%error, "restarting after an unclean stop"),
                stopped => stopped?,
            }
            Ok(end)
        }
        _ = terminate.recv() => Ok(End::Stopped),
        _ = interrupt.recv() => Ok(End::Stopped),
    }
}

/// Returns when a start has taken too long.
async fn over(limit: Option<Duration>) -> StartError {
    let Some(limit) = limit else { return std::future::pending().await };
    tokio::time::sleep(limit).await;
    StartError::part("start", format!("the node did not take part within {} s", limit.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(overrides: &[&str]) -> Result<Settings, ConfigError> {
        let overrides: Vec<String> = overrides.iter().map(|s| (*s).to_owned()).collect();
        settings(Program::Controller, None, &[], &overrides)
    }

    #[test]
    fn a_controller_needs_no_settings_and_takes_no_other_role() {
        let settings = given(&[]).unwrap();
        assert_eq!(settings.own("listeners").unwrap().value, "CONTROLLER://localhost:9093");
        let settings = given(&["listeners=CONTROLLER://:7"]).unwrap();
        assert_eq!(settings.own("listeners").unwrap().value, "CONTROLLER://:7");
        let refused = given(&["process.roles=broker,controller"]).unwrap_err().to_string();
        assert!(refused.contains("millrace-broker"), "{refused}");
    }
}
