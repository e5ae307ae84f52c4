//! The reconciler: one task per resource that repeatedly makes reality match the resource's record.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::error::Result;
use crate::store::{Record, Store};

/// When the reconciler calls a workload again, unless a record changes earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// A change is in progress.
    Soon,
    /// Reality matches the record, so only failures need to be noticed.
    Later,
}

impl Next {
    fn delay(self) -> Duration {
        match self {
            Next::Soon => Duration::from_millis(100),
            Next::Later => Duration::from_secs(1),
        }
    }
}

/// A kind of resource that the reconciler maintains.
pub trait Workload: Send + Sync + 'static {
    type Record: Record;

    fn store(&self) -> &Store<Self::Record>;

    /// Takes the next steps towards `record`. Calls for one resource never overlap.
    ///
    /// The manager can be killed anywhere, so each step must be safe to repeat. Record progress with [`Store::update`],
    /// which keeps concurrent changes by requests. Complete a deletion with [`Store::remove`].
    ///
    /// # Errors
    /// The reconciler logs the error, passes it to [`Workload::blocked`] and tries again.
    fn reconcile(&self, name: &str, record: Self::Record) -> impl Future<Output = Result<Next>> + Send;

    /// Stores why reconciliation fails, where users can read it. `None` when it succeeds again.
    fn blocked(_record: &mut Self::Record, _cause: Option<String>) {}
}

/// Reconciles all resources of a workload until the future is dropped.
pub async fn run<W: Workload>(workload: Arc<W>) {
    let mut changes = workload.store().subscribe();
    let mut tasks = JoinSet::new();
    let mut names = BTreeMap::new();
    loop {
        for name in workload.store().names() {
            if !names.values().any(|running| *running == name) {
                names.insert(tasks.spawn(maintain(workload.clone(), name.clone())).id(), name);
            }
        }

        tokio::select! {
            _ = changes.changed() => {}
            Some(ended) = tasks.join_next_with_id() => match ended {
                Ok((id, ())) => drop(names.remove(&id)),
                Err(error) => {
                    tracing::error!(name = names.remove(&error.id()), "reconciliation failed: {error}");
                    tokio::time::sleep(Next::Later.delay()).await;
                }
            },
        }
    }
}

/// Reconciles one resource until it is removed.
async fn maintain<W: Workload>(workload: Arc<W>, name: String) {
    let store = workload.store();
    let mut changes = store.subscribe();
    let mut logged = None;
    while let Ok(record) = store.get(&name) {
        let outcome = workload.reconcile(&name, record.clone()).await;
        let cause = outcome.as_ref().err().map(ToString::to_string);
        if let Some(cause) = cause.as_ref().filter(|_| cause != logged) {
            tracing::warn!("{} {name}: {cause}", store.kind());
        }
        logged.clone_from(&cause);

        // This fails only if the resource is gone or the disk fails, and the cause is already logged.
        let _ = store.set(&name, |record| W::blocked(record, cause));
        let Ok(next) = outcome else {
            tokio::time::sleep(Next::Later.delay()).await;
            continue;
        };

        let changed = async {
            while store.get(&name).is_ok_and(|stored| stored == record) && changes.changed().await.is_ok() {}
            tokio::task::yield_now().await;
        };
        let _elapsed = tokio::time::timeout(next.delay(), changed).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;

    /// Counts down to 0, then removes the record. Fails once at 2.
    struct Countdown(Store<(u32, Vec<String>)>);

    impl Workload for Countdown {
        type Record = (u32, Vec<String>);

        fn store(&self) -> &Store<Self::Record> {
            &self.0
        }

        async fn reconcile(&self, name: &str, record: Self::Record) -> Result<Next> {
            let (left, causes) = record;
            match left {
                0 => self.0.remove(name).await?,
                2 if causes.is_empty() => return Err(Error::Failed("once".into())),
                _ => self.0.set(name, |record| record.0 -= 1)?,
            }
            Ok(Next::Later)
        }

        fn blocked(record: &mut Self::Record, cause: Option<String>) {
            record.1.extend(cause);
        }
    }

    #[tokio::test]
    async fn stored_and_new_resources_are_reconciled_past_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let workload = Arc::new(Countdown(Store::open(dir.path(), "countdown").unwrap()));
        workload.0.create("stored", (3, Vec::new())).unwrap();
        let mut changes = workload.0.subscribe();
        let _running = tokio::spawn(run(workload.clone()));
        tokio::task::yield_now().await;
        workload.0.create("new", (1, Vec::new())).unwrap();
        let done = changes.wait_for(|()| workload.0.names().is_empty());
        tokio::time::timeout(Duration::from_secs(60), done).await.unwrap().unwrap();
    }
}
