//! The paths and signatures of earlier releases.

pub use crate::{ChangeFeed as Feed, DelayedFetch as Waiter, FetcherManager as Fetchers, ReadReplica as Holder};
