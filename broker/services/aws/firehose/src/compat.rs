//! The paths and signatures of earlier releases.

pub use millrace_delivery::AllowList;
pub use millrace_delivery::failure::{Code, LastError};
pub use millrace_delivery::scheduler::supervise;
pub use millrace_delivery::settings::{Settings, parse_url};
