//! The paths and signatures of earlier releases.

pub use crate::{HeartbeatResponse as Heard, HeartbeatSession as Attendance, PeriodicTaskOptions as DutyOptions};
pub use millrace_metadata::VoterAddress;
