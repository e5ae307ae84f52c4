//! The faults that the log, the metrics, `/readyz` and `millrace doctor` report.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;
use millrace_client::admin::status_text::PathFault;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// Stored data is unreadable or missing.
    Damaged,
    /// A leader lacks committed records that a follower has.
    Diverged,
    DiskFull,
    /// A log that the metadata does not know.
    UnknownLog,
    /// A damaged directory that was replaced and is still on the disk.
    SetAside,
}

impl FaultKind {
    /// The value of the metric's `kind` label.
    pub fn label(self) -> &'static str {
        match self {
            FaultKind::Damaged => "damaged",
            FaultKind::Diverged => "diverged",
            FaultKind::DiskFull => "disk_full",
            FaultKind::UnknownLog => "unknown_log",
            FaultKind::SetAside => "set_aside",
        }
    }

    /// Whether clients are affected.
    pub fn is_problem(self) -> bool {
        self <= FaultKind::DiskFull
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    pub kind: FaultKind,
    pub file: String,
    /// `topic-N`, or empty.
    pub partition: String,
    /// `first-last`, or empty.
    pub offsets: String,
    pub cause: String,
    pub remedy: String,
}

impl Fault {
    pub fn new(kind: FaultKind, file: &std::path::Path, cause: impl Into<String>, remedy: impl Into<String>) -> Fault {
        let file = file.display().to_string();
        let partition = String::new();
        let offsets = String::new();
        Fault { kind, file, partition, offsets, cause: cause.into(), remedy: remedy.into() }
    }

    #[must_use]
    pub fn at(self, partition: String, offsets: RangeInclusive<i64>) -> Fault {
        Fault { partition, offsets: format!("{}-{}", offsets.start(), offsets.end()), ..self }
    }

    /// File, partition, offsets and cause.
    pub fn what(&self) -> String {
        let cause = match self.partition.as_str() {
            "" => self.cause.clone(),
            partition => format!("partition {partition}, offsets {}: {}", self.offsets, self.cause),
        };
        PathFault { path: &self.file, cause: &cause }.encode()
    }
}

#[derive(Debug, Default)]
pub struct StorageHealth {
    /// Sorted, the worst first.
    faults: ArcSwap<Vec<Fault>>,
    pub repaired_batches: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
}

impl StorageHealth {
    pub fn faults(&self) -> Arc<Vec<Fault>> {
        self.faults.load_full()
    }

    /// Replaces the faults, and logs the new ones.
    pub fn report(&self, mut faults: Vec<Fault>) {
        faults.sort_unstable();
        let before = self.faults.load();
        for fault in faults.iter().filter(|fault| before.binary_search(fault).is_err()) {
            match fault.kind {
                FaultKind::Damaged | FaultKind::Diverged => tracing::error!("{}. {}", fault.what(), fault.remedy),
                FaultKind::UnknownLog | FaultKind::SetAside => tracing::warn!("{}. {}", fault.what(), fault.remedy),
                // The store logs it.
                FaultKind::DiskFull => {}
            }
        }
        self.faults.store(Arc::new(faults));
    }

    /// What a backup of this broker cannot restore: damaged records, or a log that conflicts with its leader's.
    pub fn backup_defect(&self) -> Option<String> {
        let faults = self.faults.load();
        let defect = faults.first().filter(|fault| matches!(fault.kind, FaultKind::Damaged | FaultKind::Diverged))?;
        Some(format!("{}. {}", defect.what(), defect.remedy))
    }

    /// Fails while this broker cannot serve records that it should have.
    pub fn check(&self) -> Result<(), String> {
        let faults = self.faults.load();
        let damaged = faults.first().filter(|fault| fault.kind == FaultKind::Damaged);
        damaged.map_or(Ok(()), |fault| Err(format!("{}. {}", fault.what(), fault.remedy)))
    }
}
