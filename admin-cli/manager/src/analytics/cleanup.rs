//! Deletes the runs, snapshots and jars that an application's record no longer names.

use std::path::PathBuf;

use super::application::Application;
use super::flink_pods::FlinkPods;
use super::run::{RUNS, SNAPSHOTS};
use super::spec::JARS;
use crate::error::{Context, Result};
use crate::files;
use crate::kubernetes::{Kubernetes, StateDir};
use crate::store::Store;

pub struct Cleanup<'a> {
    pub store: &'a Store<Application>,
    pub kubernetes: Option<&'a Kubernetes>,
}

impl Cleanup<'_> {
    /// Returns false while an earlier run still has pods.
    pub async fn remove_unused(&self, application: &Application) -> Result<bool> {
        let mut record = application.clone();
        record.prune_snapshots();
        let mut used: Vec<u64> = record.specs().filter_map(|spec| spec.jar()).collect();
        used.extend(record.snapshots.iter().map(|snapshot| snapshot.number).chain(record.run.map(|run| run.number)));
        // A request may have used a higher number since the record was read.
        let is_unused = |number: u64| number <= record.counter && !used.contains(&number);

        if !self.stop_runs(&record, is_unused).await? {
            return Ok(false);
        }

        let state = StateDir::load(&self.store.dir(&record.name))?;
        for kind in [RUNS, SNAPSHOTS, JARS] {
            for (number, path) in self.entries(&record, kind).into_iter().filter(|(number, _)| is_unused(*number)) {
                if let Some(state) = state.as_ref().filter(|_| kind != JARS) {
                    state.delete(&format!("{kind}/{number}")).await?;
                }

                let remove = move || {
                    if path.is_dir() { files::remove_dir(&path) } else { std::fs::remove_file(&path).at(&path) }
                };
                files::blocking(remove).await?;
            }
        }

        // Only what was pruned above: the request of a later snapshot has not been withdrawn yet.
        self.store.set(&record.name, |stored| stored.snapshots.retain(|snapshot| !is_unused(snapshot.number)))?;
        Ok(true)
    }

    /// Deletes the application, unless it still has pods.
    pub async fn remove_all(&self, application: &Application) -> Result<()> {
        if !self.stop_runs(application, |_| true).await? {
            return Ok(());
        }

        if let Some(state) = StateDir::load(&self.store.dir(&application.name))? {
            state.delete("").await?;
        }
        self.store.remove(&application.name).await
    }

    /// Returns whether the selected runs have no pods left.
    async fn stop_runs(&self, application: &Application, is_selected: impl Fn(u64) -> bool) -> Result<bool> {
        let Some(kubernetes) = self.kubernetes else { return Ok(true) };
        let dir = self.store.dir(&application.name);

        let mut have_exited = true;
        for (number, _) in self.entries(application, RUNS) {
            if is_selected(number) {
                have_exited &= FlinkPods::new(kubernetes, application, &dir, number).delete().await?;
            }
        }
        Ok(have_exited)
    }

    /// The numbered files or directories of one kind.
    fn entries(&self, application: &Application, kind: &str) -> Vec<(u64, PathBuf)> {
        let entries = std::fs::read_dir(self.store.dir(&application.name).join(kind)).into_iter().flatten().flatten();
        let numbered = |path: PathBuf| Some((path.file_stem()?.to_str()?.parse().ok()?, path));

        entries.filter_map(|entry| numbered(entry.path())).collect()
    }
}
