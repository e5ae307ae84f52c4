//! Opens the identity, the Raft log and the state machine in the metadata store.

use std::io;
use std::sync::Arc;

use millrace_metadata::Image;
use millrace_store::Kv;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::watch;

use crate::error::StartError;
use crate::options::ControllerOptions;
use crate::quorum::identity::{self, Identity};
use crate::raft::log::Log;
use crate::raft::recent_entries::Feed;
use crate::raft::snapshot_trigger::Growth;
use crate::raft::state_machine::{Machine, Outlet};

pub struct Opened {
    pub identity: Identity,
    pub log: Log,
    pub machine: Machine,
    pub images: watch::Receiver<Arc<Image>>,
    pub growth: Arc<Growth>,
    pub feed: Arc<Feed>,
    pub rng: StdRng,
}

pub fn open(kv: Arc<dyn Kv>, options: &ControllerOptions, snapshot_after: usize) -> Result<Opened, StartError> {
    let mut rng = StdRng::seed_from_u64(options.seed);
    let identity = identity::load_or_create(&*kv, options, &mut rng)?;
    let unreadable =
        |e: io::Error| StartError::Unreadable { dir: options.dir.display().to_string(), what: e.to_string() };
    let (sender, images) = watch::channel(Arc::new(Image::default()));
    let growth = Arc::new(Growth::new(snapshot_after));
    let feed = Arc::new(Feed::default());
    let outlet = Outlet { images: sender, growth: Arc::clone(&growth), feed: Arc::clone(&feed) };
    let machine = Machine::open(Arc::clone(&kv), outlet).map_err(unreadable)?;
    let log = Log::open(kv).map_err(unreadable)?;
    Ok(Opened { identity, log, machine, images, growth, feed, rng })
}
