//! Records what each step found: ends operations, rolls back rejected updates, and completes deletions.

use std::time::Duration;

use futures::future::try_join_all;

use super::converge::{self, SHUTDOWN_GRACE};
use super::deployment;
use super::progress::Progress;
use super::record::{Connector, Kind, Phase};
use super::service::Connectors;
use crate::error::{Error, Result};
use crate::files;
use crate::kubernetes::StateDir;
use crate::process::now_ms;
use crate::reconciler::{Next, Workload};
use crate::store::Store;

impl Workload for Connectors {
    type Record = Connector;

    fn store(&self) -> &Store<Connector> {
        &self.store
    }

    async fn reconcile(&self, name: &str, connector: Connector) -> Result<Next> {
        if connector.deleting {
            // Before the creation is complete, a worker may be stuck in its startup.
            let grace = if connector.tasks.is_empty() { Duration::ZERO } else { SHUTDOWN_GRACE };
            if !self.stop_all(&connector, grace).await? {
                return Ok(Next::Later);
            }

            if let Some(state) = StateDir::load(&self.dir(&connector))? {
                state.delete("").await?;
            }
            return self.store.remove(name).await.map(|()| Next::Later);
        }

        if connector.phase == Phase::Rejected {
            return Ok(Next::Later);
        }

        let progress = match converge::step(self, &connector).await {
            Err(Error::Invalid(cause)) => Progress::Rejected(cause),
            progress => progress?,
        };

        match progress {
            Progress::Rejected(_) if connector.phase == Phase::Creating => {
                self.stop_all(&connector, Duration::ZERO).await?;
            }
            Progress::Done if connector.operation().is_some() => self.remove_replaced_plugins(&connector)?,
            _ => {}
        }

        let next = if matches!(progress, Progress::Waiting(_)) { Next::Soon } else { Next::Later };
        self.store.set(name, |stored| {
            // The result says nothing about an operation that began during the step.
            if stored.meta.version == connector.meta.version {
                record(stored, progress);
            }
        })?;
        Ok(next)
    }

    fn blocked(connector: &mut Connector, cause: Option<String>) {
        connector.error = cause;
    }
}

impl Connectors {
    /// Returns whether all workers have exited.
    async fn stop_all(&self, connector: &Connector, grace: Duration) -> Result<bool> {
        if let Some(kubernetes) = self.kubernetes() {
            return deployment::stop(kubernetes, connector).await;
        }

        let processes: Vec<_> = (1..=connector.workers.len()).map(|number| self.process(connector, number)).collect();
        try_join_all(processes.iter().map(|process| process.stop(grace))).await.map(|_| true)
    }

    fn remove_replaced_plugins(&self, connector: &Connector) -> Result<()> {
        let all = connector.setups().flat_map(|setup| &setup.worker.own_plugins);
        let mut replaced = all.filter(|plugin| !connector.setup.worker.own_plugins.contains(plugin));
        replaced.try_for_each(|(name, _)| files::remove_dir(&self.own_plugins_dir(connector).join(name)))
    }
}

fn record(connector: &mut Connector, progress: Progress) {
    let is_created = connector.phase == Phase::Created;
    connector.waits_for = None;
    let (phase, failure) = match progress {
        Progress::Waiting(what) => return connector.waits_for = Some(what),
        Progress::Done => (Phase::Created, None),
        Progress::TaskFailed(cause) => (Phase::Created, Some(cause)),
        Progress::Rejected(cause) if !is_created => (Phase::Rejected, Some(cause)),
        Progress::Rejected(cause) => {
            let is_update = |kind| matches!(kind, Kind::Update { .. });
            if let Some(operation) = connector.operation_mut().filter(|o| is_update(o.kind) && !o.rolled_back) {
                operation.rolled_back = true;
                operation.error = Some(cause);
                return connector.setup = operation.origin.clone();
            }
            (Phase::Created, Some(cause))
        }
    };

    if let Some(operation) = connector.operation_mut() {
        let ignores_tasks = phase == Phase::Created && operation.kind == Kind::Update { checks_tasks: false };
        operation.ended_ms = Some(now_ms());
        operation.error = operation.error.take().or(failure.clone().filter(|_| !ignores_tasks));
    }

    // A connector that was never created cannot be paused.
    connector.paused &= phase == Phase::Created;
    connector.phase = phase;
    connector.failure = failure;
}
