//! Compares each store with the metadata at startup, to detect that either was replaced by an older copy.

use std::sync::Arc;

use millrace_metadata::{DirId, Image, IncarnationId, NodeId};
use millrace_store::{Registration, RocksLogStore};
use tokio::sync::watch;

use super::StartError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Older {
    Store,
    Metadata,
}

/// `image` must have everything that the active controller has committed.
pub fn compare(stored: Registration, node: NodeId, dir: DirId, image: &Image) -> Option<Older> {
    if stored.index > image.index {
        return Some(Older::Metadata);
    }

    // The controller already treats the replicas of any other directory as lost.
    let broker = image.broker(node).filter(|broker| broker.dirs.contains(&dir))?;
    if Registration::short_id(broker.incarnation.0) == stored.incarnation {
        None
    } else if broker.registered_at > stored.index {
        Some(Older::Store)
    } else {
        stored.confirmed.then_some(Older::Metadata)
    }
}

/// Records this run's registration in its stores.
pub struct Recorder {
    stores: Vec<Arc<RocksLogStore>>,
    pub incarnation: IncarnationId,
}

impl Recorder {
    /// Call this before registering, so that a crash at any moment leaves a mark that matches the metadata.
    pub fn announce(stores: Vec<Arc<RocksLogStore>>, image: &Image) -> Result<Recorder, StartError> {
        let recorder = Recorder { stores, incarnation: IncarnationId::from_random(rand::random()) };
        recorder.set(image.index, false);
        let synced = recorder.stores.iter().try_for_each(|store| store.registration().sync());
        synced.map(|()| recorder).map_err(|error| StartError::part("data directories", error))
    }

    fn set(&self, index: u64, confirmed: bool) {
        let registration = Registration { index, incarnation: Registration::short_id(self.incarnation.0), confirmed };
        for store in self.stores.iter() {
            store.registration().set(registration);
        }
    }

    /// Follows the metadata of a registered broker until it is dropped.
    pub async fn follow(self, mut images: watch::Receiver<Arc<Image>>) {
        images.mark_changed();
        while images.changed().await.is_ok() {
            let index = images.borrow_and_update().index;
            self.set(index, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_metadata::Record;
    use millrace_metadata::record::BrokerRegistration;

    use super::*;

    #[test]
    fn only_an_older_copy_differs() {
        let (dir, incarnation, mut image) = (DirId([7; 16]), IncarnationId([2; 16]), Image::at(20, 1));
        let registration =
            BrokerRegistration { id: 1, incarnation, endpoints: vec![], rack: None, dirs: vec![dir], features: vec![] };
        let (registration, fenced, in_controlled_shutdown) = (Box::new(registration), false, false);
        image.apply(&Record::RegisterBroker {
            registration,
            epoch: 10,
            fenced,
            in_controlled_shutdown,
            index: 10,
            shutdown_at: 0,
        });
        let (same, other) = (Registration::short_id(incarnation.0), 4);
        for (index, incarnation, confirmed, expected) in [
            (20, same, true, None),
            // A crash right after, and right before, registering.
            (9, same, false, None),
            (15, other, false, None),
            (9, other, true, Some(Older::Store)),
            (0, 0, false, Some(Older::Store)),
            (21, same, true, Some(Older::Metadata)),
            (15, other, true, Some(Older::Metadata)),
        ] {
            let stored = Registration { index, incarnation, confirmed };
            assert_eq!(compare(stored, 1, dir, &image), expected, "{stored:?}");
        }
        assert_eq!(compare(Registration::RESTORED, 1, DirId([8; 16]), &image), None);
    }
}
