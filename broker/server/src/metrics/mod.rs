//! Prometheus metrics, one file per subject. `broker/server/metrics.md` lists every series.
//!
//! Components count in atomics. A scrape reads those and queries the components for the rest; no request waits for it.

mod aws_consumers;
mod cleaner;
mod clients;
mod cloudwatch;
mod consumer_lag;
mod controller;
mod exposition;
mod firehose;
mod groups;
mod history;
mod jmx_names;
mod kinesis;
mod lambda;
mod links;
mod network;
mod partition_counts;
mod partitions;
mod process;
mod registry;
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
pub use scraper::{AwsSources, BrokerSources, NodeSources, Scraper};
pub use series::{Bean, Kind, Series};

// Paths of the 0.1 API.
#[doc(hidden)]
pub use {
    millrace_config::{Level, Names},
    millrace_core::metrics::{Metrics, Requests, Spread},
    scrape_queue::ScrapeError as Silent,
    scraper::{BrokerSources as Serving, NodeSources as Ground},
};
