//! The paths and signatures of earlier releases.

pub use crate::{ChangeFeed as Feed, DelayedFetch as Waiter, FetcherManager as Fetchers, ReadReplica as Holder};

impl crate::Rebuild {
    #[doc(hidden)]
    pub fn is_copy(&self) -> bool {
        self.partition.is_link_copy()
    }
}
