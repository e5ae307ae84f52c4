//! Runs clients against a cluster under seeded faults, and passes their history to `checker`. A seed fixes the faults,
//! their order and the pauses, but not the timing of the real processes.

mod clients;
mod context;
mod disks;
mod faults;
mod final_read;
mod group;
mod group_readers;
mod java;
mod lossy_topic;
mod observers;
mod producers;
mod readers;
mod run;
mod schedule;
mod table;
mod table_writers;
mod transactions;
mod watchdog;

pub use clients::Running;
pub use context::{Cx, Load};
pub use faults::{Fault, Target};
pub use final_read::{ends, read_log};
pub use java::JavaWriter;
pub use run::{Chaos, Summary, chaos};
pub use schedule::{Kind, Schedule, Step};
