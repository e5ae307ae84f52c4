//! What the work with the bucket needs of its broker.

use std::sync::Arc;

use millrace_metadata::features::{BUCKET_LEASES, MILLRACE_VERSION};
use millrace_metadata::tiering::TieringCommand;
use millrace_metadata::{Image, NodeId};

use crate::error::TieringError;
use crate::objects::Objects;
use crate::settings::Settings;

pub trait Host {
    fn node_id(&self) -> NodeId;

    fn broker_epoch(&self) -> i64;

    fn image(&self) -> Arc<Image>;

    fn objects(&self) -> &Objects;

    fn settings(&self) -> Settings;

    /// Wall-clock time.
    fn now_ms(&self) -> i64;

    /// Returns once [`Host::image`] has the outcome.
    fn submit(&self, command: TieringCommand) -> impl Future<Output = Result<(), TieringError>>;

    /// Whether the feature level allows leases and damage in the metadata.
    fn has_leases(&self) -> bool {
        self.image().level(MILLRACE_VERSION) >= BUCKET_LEASES
    }
}
