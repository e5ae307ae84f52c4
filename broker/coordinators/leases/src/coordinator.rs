//! Runs the state machine on the broker that leads `__lease_tables`.

use std::sync::{Arc, OnceLock};

use millrace_coordinator::{Clock, CoordinatorLog, PartitionHandle, Runtime};
use millrace_metadata::ErrorCode;

use crate::command::{Command, Consistency, Outcome, Refusal};
use crate::item::EncodedItem;
use crate::records::Key;
use crate::state::{Settings, State};

/// The topic has one partition, because a transaction can span any tables.
pub const PARTITION: i32 = 0;

/// Cheap to clone.
#[derive(Clone)]
pub struct LeaseCoordinator(Arc<Inner>);

struct Inner {
    log: Arc<dyn CoordinatorLog>,
    clock: Clock,
    /// Started when this broker first leads the topic.
    runtime: OnceLock<Runtime<State>>,
}

pub struct TableItems {
    pub name: String,
    pub items: Vec<EncodedItem>,
    /// Whether the table cannot take another item.
    pub is_full: bool,
}

impl LeaseCoordinator {
    pub fn new(log: Arc<dyn CoordinatorLog>, clock: Clock) -> LeaseCoordinator {
        LeaseCoordinator(Arc::new(Inner { log, clock, runtime: OnceLock::new() }))
    }

    /// Loads the tables, unless this broker has done so since the leader epoch `led_since`. Needs a tokio runtime.
    pub fn lead(&self, led_since: i32, settings: Settings) {
        let Inner { log, clock, runtime } = &*self.0;

        let runtime = runtime.get_or_init(|| {
            Runtime::start(Arc::new(settings.clone()), log.clone(), clock.clone(), |it, _| State::new(it))
        });
        runtime.configure(settings);
        runtime.follow_leadership(PARTITION + 1, |_| Some(led_since));
    }

    pub fn resign(&self) {
        if let Some(runtime) = self.0.runtime.get() {
            runtime.unload(PARTITION);
        }
    }

    fn partition(&self) -> Result<PartitionHandle<'_, State>, ErrorCode> {
        self.0.runtime.get().ok_or(ErrorCode::NotCoordinator)?.partition(PARTITION)
    }

    /// Runs a command during the call. The future waits until the state that it read or wrote is committed.
    ///
    /// # Errors
    /// The command did not run, unless the future returns `REQUEST_TIMED_OUT`: it may then have taken effect.
    pub fn execute(
        &self,
        command: &Command,
    ) -> Result<impl Future<Output = Result<Result<Outcome, Refusal>, ErrorCode>> + Send + use<>, ErrorCode> {
        let is_linearizable = !matches!(command, Command::Read { consistency: Consistency::Eventual, .. });
        let partition = if is_linearizable { self.partition()?.writable()? } else { self.partition()? };

        let started = partition.run_committed(|state, now, out| {
            let outcome = state.execute(command, now.wall_ms, &mut out.records);
            // A former leader cannot commit it, and so cannot respond from its stale state.
            if is_linearizable && out.records.is_empty() {
                Key::Barrier.delete(&mut out.records);
            }
            Ok(outcome)
        })?;
        Ok(async move { started.wait().await.map_err(|_| ErrorCode::RequestTimedOut) })
    }

    /// The items of the tables whose name and key attribute pass `is_wanted`. They may be stale or uncommitted.
    pub fn items(&self, is_wanted: impl Fn(&str, &str) -> bool) -> Result<Vec<TableItems>, ErrorCode> {
        self.partition()?.run(|state, _, _| {
            let wanted = state.tables.iter().filter(|(name, table)| is_wanted(name, &table.definition.key));
            wanted
                .map(|(name, table)| TableItems {
                    name: name.clone(),
                    items: table.items.values().cloned().collect(),
                    is_full: state.is_full(table),
                })
                .collect()
        })
    }

    /// See [`Runtime::shutdown`].
    pub fn shutdown(&self) {
        if let Some(runtime) = self.0.runtime.get() {
            runtime.shutdown();
        }
    }
}
