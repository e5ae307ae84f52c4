//! The status of links, merged from what each broker reports, and what is wrong with them.

mod findings;
mod report;
mod status;

pub use findings::findings;
pub use report::LinkReport;
pub use status::{Link, LinkedPartition, LinkedTopic, SourceTransaction};
