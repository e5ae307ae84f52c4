//! Prometheus metrics, one file per subject. `docs/reference/metrics.md` lists every series.
//!
//! Components count in atomics. A scrape reads those and queries the components for the rest; no request waits for it.

mod aws_consumers;
mod cleaner;
mod clients;
mod consumer_lag;
mod controller;
mod exposition;
mod groups;
mod history;
mod jmx_names;
mod links;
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
mod share_groups;
mod storage;
mod tiering;
mod topics;
mod transactions;
mod unread;

pub use exposition::Page;
pub use requests::name_of;
pub use scrape_queue::{ScrapeError, Scrapes};
pub(crate) use scraper::{Collector, RunningBroker};
pub use scraper::{NodeSources, Scraper};
pub use series::{Bean, Kind, Series};

#[doc(hidden)]
pub use crate::compat::in_metrics::*;
