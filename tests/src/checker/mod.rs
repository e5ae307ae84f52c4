//! Checks a history of sends, acknowledgements, reads and commits against the final log. README.md in this directory
//! defines the guarantees.

mod commits;
mod records;
mod table;
#[cfg(test)]
mod tests;
mod transactions;
mod violation;

pub use records::check;
pub use table::{Table, TableTxn, check_tables};
pub use violation::{Violation, report};

/// Nanoseconds since the start of the test.
pub type Nanos = u64;

/// Identifies a record. Its value encodes both numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub producer: u32,
    pub number: u64,
}

impl Id {
    /// Stands for a transaction marker in the log.
    pub const MARKER: Id = Id { producer: u32::MAX, number: 0 };

    pub fn to_value(self) -> Vec<u8> {
        format!("{}/{}", self.producer, self.number).into_bytes()
    }

    pub fn parse(value: &[u8]) -> Option<Id> {
        let (producer, number) = std::str::from_utf8(value).ok()?.split_once('/')?;
        Some(Id { producer: producer.parse().ok()?, number: number.parse().ok()? })
    }
}

/// A record and its position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub partition: i32,
    pub offset: i64,
    pub id: Id,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Send {
    pub id: Id,
    pub partition: i32,
    pub begun: Nanos,
    pub outcome: Outcome,
    /// The client may have retried, so the acknowledgement may come from a later leader than the one that wrote the
    /// record.
    pub resent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The offset is missing if the client inferred success from a later batch's response.
    Acknowledged {
        offset: Option<i64>,
        at: Nanos,
    },
    Failed,
    Unknown,
}

/// A record delivered to a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// One uninterrupted pass over a partition. Unique across readers.
    pub session: u64,
    pub at: Position,
    /// The leader epoch of the batch, if the reader sees batches.
    pub epoch: Option<i32>,
    /// At or after the delivery.
    pub time: Nanos,
}

/// A partition's end offset as reported by its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndOffset {
    pub partition: i32,
    /// The leader epoch in the request.
    pub epoch: i32,
    pub offset: i64,
    pub begun: Nanos,
    pub ended: Nanos,
}

/// An offset that the group committed or fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    pub partition: i32,
    /// −1 if none was found.
    pub offset: i64,
    pub kind: CommitKind,
    pub begun: Nanos,
    pub ended: Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitKind {
    Acknowledged,
    Unknown,
    Found,
}

/// A transaction. All its records have its own producer number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Txn {
    pub producer: u32,
    /// When the client began to commit or abort.
    pub ending: Nanos,
    pub outcome: TxnOutcome,
    /// A successor with the same transactional id was initialized before `ending`.
    pub is_zombie: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnOutcome {
    Committed,
    Aborted,
    Unknown,
}

/// The final `read_committed` read of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stable {
    pub partition: i32,
    pub last_stable_offset: i64,
    pub records: Vec<Position>,
}

/// A record of the final read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRecord {
    pub at: Position,
    pub epoch: i32,
}

/// Everything that was observed.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub sends: Vec<Send>,
    /// In order within each session.
    pub reads: Vec<Read>,
    pub ends: Vec<EndOffset>,
    pub commits: Vec<Commit>,
    /// Each partition in reading order.
    pub log: Vec<LogRecord>,
    /// Both are empty in a run without transactions.
    pub txns: Vec<Txn>,
    pub stable: Vec<Stable>,
}

impl History {
    /// Adds what another client observed.
    pub fn add(&mut self, other: History) {
        self.sends.extend(other.sends);
        self.reads.extend(other.reads);
        self.ends.extend(other.ends);
        self.commits.extend(other.commits);
        self.log.extend(other.log);
        self.txns.extend(other.txns);
        self.stable.extend(other.stable);
    }

    pub fn acknowledged(&self) -> usize {
        self.sends.iter().filter(|s| matches!(s.outcome, Outcome::Acknowledged { .. })).count()
    }
}
