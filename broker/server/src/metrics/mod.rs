//! What a node tells of itself to Prometheus: one file for each subject. `broker/server/metrics.md` lists every series.
//!
//! Whatever is counted is counted in atomics, by those who do the work; a scrape reads them, and what else it needs to
//! know it asks of the parts that know it. Nobody waits for it.

mod consumer_lag;
mod controller;
mod exposition;
mod groups;
mod history;
mod jmx_names;
mod network;
mod partition_counts;
mod partitions;
mod process;
mod replication;
mod requests;
mod scrape_queue;
mod scraper;
mod security;
mod series;
mod storage;
mod topics;

pub use exposition::Page;
pub use requests::name_of;
pub use scrape_queue::{Scrapes, Silent};
pub use scraper::{Ground, Scraper, Serving};
pub use series::{Bean, Kind, Series};

// Paths of the 0.1 API.
#[doc(hidden)]
pub use {
    millrace_config::{Level, Names},
    millrace_core::metrics::{Metrics, Requests, Spread},
};
