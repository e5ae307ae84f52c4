//! Starts, restarts and stops each application's runner to match its record.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{OnceCell, Semaphore};

use super::application::{Application, Run, Status};
use super::cleanup::Cleanup;
use super::flink_pods::FlinkPods;
use super::run::{OwnCluster, Request, RunFiles};
use super::runner::{Failure, Release, Runner};
use super::s3_plugin;
use crate::clusters::Clusters;
use crate::error::{Error, Result};
use crate::iam;
use crate::java::{self, Repository};
use crate::kubernetes::StateDir;
use crate::kubernetes::objects::instance_name;
use crate::process::{Process, now_ms};
use crate::reconciler::{Next, Workload};
use crate::settings::Settings;
use crate::store::Store;

/// A runner that exits this often without starting its job or saying why has failed to start.
const MAX_START_ATTEMPTS: u32 = 3;
/// How long a runner may take to cancel its job.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_PARSERS: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

type Variables = Vec<(OsString, OsString)>;

/// The state of the Analytics service.
pub struct Applications {
    pub(super) store: Store<Application>,
    /// Bounds the JVMs that check the syntax of requests.
    pub(super) parsers: Semaphore,
    /// By [`Release`].
    runners: [OnceCell<Runner>; 2],
    /// Also by release.
    s3_plugins: [OnceCell<Variables>; 2],
    pub(super) clusters: Arc<Clusters>,
    /// The operator's environment variables for all applications. It may not exist.
    environment_file: PathBuf,
    /// The access key file, whose first key is the runners' for IAM authentication.
    keys: PathBuf,
}

impl Applications {
    pub fn open(data_dir: &Path, keys: &Path, clusters: Arc<Clusters>) -> Result<Applications> {
        let store: Store<Application> = Store::open(data_dir, "application")?;

        // Release 0.3.0 writes the record at each start and after each exit of a runner, so it has not run these.
        for application in store.list().iter().filter(|application| application.format_version.is_none()) {
            store.set(&application.name, |record| record.legacy_table_defaults = true)?;
        }

        Ok(Applications {
            store,
            parsers: Semaphore::new(MAX_PARSERS),
            runners: Default::default(),
            s3_plugins: Default::default(),
            clusters,
            environment_file: data_dir.join("application-environment.properties"),
            keys: keys.to_owned(),
        })
    }

    /// Whether no application has a process or needs one.
    pub fn is_idle(&self) -> bool {
        self.store.list().iter().all(|application| application.status == Status::Ready)
    }

    /// The runner's process, which also holds the log of earlier runs.
    fn process(&self, name: &str) -> Process {
        Process::at(self.store.dir(name).join("runner"))
    }

    pub(super) async fn runner(&self, release: Release) -> Result<&Runner> {
        let prepare = || async {
            let announce = std::sync::Once::new();
            let progress = |_, bytes: u64| announce.call_once(|| tracing::info!(bytes, "fetching Flink's jars"));
            Runner::prepare(release, &Repository::from_env()?, progress).await
        };
        self.runners[release as usize].get_or_try_init(prepare).await.map_err(unavailable)
    }

    async fn advance(&self, application: &Application, run: Run) -> Result<Next> {
        let name = &application.name;
        let files = RunFiles::new(&self.store.dir(name), run);
        let process = self.process(name);
        // Observed first, so that the files below are final if the runner has exited.
        let before = process.status()?;
        let status = process.observe()?;
        let is_running = status.pid().is_some();
        let has_ended = files.has_ended();

        if let Some(number) = application.pending_snapshot() {
            if let Some(result) = files.snapshot_result(number)? {
                if application.is_stopping() && result.error.is_none() {
                    process.stop(Duration::ZERO).await?;
                }
                self.store.set(name, |record| record.snapshot_taken(number, result.error, now_ms()))?;
                return Ok(Next::Soon);
            }
            files.request(if application.is_stopping() { Request::Stop(number) } else { Request::Snapshot(number) })?;
        } else {
            files.withdraw_request()?;
            // The pods of the run before must not write beside this one's.
            if !self.cleanup().remove_unused(application).await? {
                return Ok(Next::Soon);
            }
        }
        if has_ended {
            process.stop(Duration::ZERO).await?;
            self.store.set(name, |record| record.ended(now_ms()))?;
            return Ok(Next::Soon);
        }

        let exit = status.last_exit.clone().filter(|_| status.last_exit != before.last_exit);
        let failure = files.failure()?.filter(|_| !is_running);
        let cause = failure.as_ref().map(Failure::with_remedy);
        let cause = cause.or(exit.map(|exit| format!("the runner {}", exit.cause)));
        if files.has_started() {
            self.store.set(name, |record| {
                record.started(now_ms());
                if let Some(cause) = cause {
                    record.record_failure(cause, now_ms());
                }
            })?;
        } else if let Some(cause) = cause.filter(|_| failure.is_some() || status.failures >= MAX_START_ATTEMPTS) {
            return self.fail_start(name, cause).await;
        }
        if failure.is_some() {
            files.clear_failure()?;
        }
        // A runner that exits from here on is left for the next step, which reads its files first.
        match if is_running { Ok(()) } else { self.ensure_running(application, &files).await } {
            Err(error) if !files.has_started() => self.fail_start(name, error.to_string()).await,
            Err(error) => Err(error),
            Ok(()) if application.status == Status::Running && application.pending_snapshot().is_none() => {
                Ok(Next::Later)
            }
            Ok(()) => Ok(Next::Soon),
        }
    }

    async fn ensure_running(&self, application: &Application, files: &RunFiles) -> Result<()> {
        let mut runner = self.runner(files.release()).await?.clone();
        let mut uses_iam = false;
        for spec in application.specs() {
            uses_iam |= iam::is_used(&self.clusters.complete(spec.kafka())?.0);
        }
        // For the older release, a jar brings its own Kafka client, and the library with it.
        if uses_iam && files.release() == Release::V2_2 {
            runner.add_iam(&Repository::from_env().map_err(unavailable)?, |_, _| {}).await.map_err(unavailable)?;
        }

        let dir = self.store.dir(&application.name);
        let kubernetes = self.clusters.kubernetes.as_deref().filter(|_| !files.is_on_existing_cluster());
        let pods = kubernetes.map(|kubernetes| FlinkPods::new(kubernetes, application, &dir, files.number()));
        if !files.is_prepared() {
            let own = match kubernetes.zip(pods.as_ref()) {
                Some((kubernetes, pods)) => {
                    let folder = format!("applications/{}", instance_name(&application.name, &application.id));
                    let state = StateDir::load_or_create(&dir, &kubernetes.config, &folder).await?;
                    Some(OwnCluster { settings: pods.plan(&application.spec)?, state_url: state.url("") })
                }
                None => None,
            };
            files.prepare(application, &runner, self.clusters.complete(application.spec.kafka())?, own).await?;
        }

        let level = application.spec.monitoring.clone().unwrap_or_default().log_level;
        let mut env = self.variables(uses_iam)?;
        if let Some(pods) = pods {
            let plugin = &self.s3_plugins[files.release() as usize];
            env.extend_from_slice(plugin.get_or_try_init(|| s3_plugin::prepare(files.release(), &runner)).await?);
            if !pods.ensure_running(&runner, &level, &env).await? {
                return Ok(());
            }
        }

        let launch = || {
            let mut launch = files.launch(application, &runner, &level)?;
            launch.env.extend(env);
            Ok(launch)
        };
        self.process(&application.name).ensure_running(launch).map(drop)
    }

    /// What the manager and the operator add to the environment of a job.
    fn variables(&self, uses_iam: bool) -> Result<Variables> {
        let credentials = uses_iam.then(|| iam::credentials(&self.keys)).transpose()?;
        let operator = Settings::read_if_exists(&self.environment_file)?.0.into_iter();

        Ok(credentials.into_iter().flatten().chain(operator.map(|(name, value)| (name.into(), value.into()))).collect())
    }

    async fn fail_start(&self, name: &str, cause: String) -> Result<Next> {
        self.process(name).stop(Duration::ZERO).await?;
        self.store.set(name, |record| record.failed_to_start(cause, now_ms()))?;
        Ok(Next::Soon)
    }

    /// Ends the run without a savepoint. A job on an existing cluster outlives its runner, so it needs one to cancel it.
    async fn cancel(&self, application: &Application, run: Run) -> Result<()> {
        let name = &application.name;
        let files = RunFiles::new(&self.store.dir(name), run);
        let process = self.process(name);
        if files.is_prepared() {
            files.request(Request::Cancel)?;
            let is_orphaned = || run.on_existing_cluster && !files.has_ended();
            wait_for_exit(&process).await?;
            if is_orphaned() {
                // This also ends the backoff.
                process.stop(Duration::ZERO).await?;
                self.ensure_running(application, &files).await?;
                wait_for_exit(&process).await?;
            }

            if is_orphaned() {
                tracing::warn!("application {name}: failed to cancel its job; cancel it on the Flink cluster");
            }
        }

        process.stop(Duration::ZERO).await?;
        self.store.set(name, |record| record.ended(now_ms()))
    }

    fn cleanup(&self) -> Cleanup<'_> {
        Cleanup { store: &self.store, kubernetes: self.clusters.kubernetes.as_deref() }
    }
}

pub async fn fill_cache() -> Result<()> {
    let repository = Repository::from_env().map_err(unavailable)?;

    for release in [Release::V1_20, Release::V2_2] {
        let runner = Runner::prepare(release, &repository, |_, _| {}).await.map_err(unavailable)?;
        s3_plugin::prepare(release, &runner).await?;
    }
    Ok(())
}

fn unavailable(error: java::Error) -> Error {
    Error::Failed(error.to_string())
}

/// Gives up after [`CANCEL_TIMEOUT`].
async fn wait_for_exit(process: &Process) -> Result<()> {
    let status = process.status()?;
    let start = Instant::now();
    while status.pid().is_some() && start.elapsed() < CANCEL_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

impl Workload for Applications {
    type Record = Application;

    fn store(&self) -> &Store<Application> {
        &self.store
    }

    async fn reconcile(&self, _: &str, application: Application) -> Result<Next> {
        match (application.status, application.run) {
            (Status::ForceStopping | Status::Deleting, Some(run)) => self.cancel(&application, run).await?,
            (_, Some(run)) => return self.advance(&application, run).await,
            (Status::Deleting, None) => self.cleanup().remove_all(&application).await?,
            (_, None) => _ = self.cleanup().remove_unused(&application).await?,
        }
        Ok(Next::Later)
    }

    fn blocked(application: &mut Application, cause: Option<String>) {
        if let Some(cause) = cause {
            application.record_failure(cause, now_ms());
        }
    }
}
