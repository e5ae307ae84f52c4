//! A consistent cut of the cluster, and the heads that restore it.
//!
//! Leaders upload at their own pace, so the heads of one image are no cut. A cut has each partition's high watermark at
//! one instant, and is complete once later heads reach all of them.
//!
//! ```text
//! start            head of the cut's image        high watermark        first later head
//!   ├── the restored head ──┤── restore point ──────────┤── ignored ───────────┤
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_log::PartitionKey;
use millrace_metadata::names::{TRANSACTION_STATE, is_internal};
use millrace_metadata::tiering::{Location, RemoteHead, RestorePoint};
use millrace_metadata::{Image, Record, TopicImage};

/// The version of a head that only the restore creates.
const FIRST_VERSION: u64 = 1;
/// For this long, a restored cluster writes no whole snapshot that lacks records of its origin.
const RESTORE_MS: i64 = 300_000;

/// High watermarks that were read after an image. A partition whose leader did not report has none.
pub type Ends = BTreeMap<PartitionKey, i64>;

/// Why a cut must be taken again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Spoiled {
    #[error("the leader of {0} did not report a current high watermark")]
    Unreported(String),
    #[error("{0} had an unclean election after the cut")]
    UncleanElection(String),
    #[error("{0} was compacted beyond the cut")]
    Compacted(String),
    #[error("the cluster has claimed another incarnation")]
    Reclaimed,
}

/// What a restore needs of the first head that reached a high watermark.
#[derive(Debug, Clone, Copy)]
struct Covering {
    root: Option<Location>,
    start: i64,
}

/// The metadata that a snapshot restores.
#[derive(Debug)]
pub struct Restorable {
    /// Its heads make each partition continue at its end.
    pub image: Image,
    /// The uploaded partitions, as `topic-index`, that may lack records below their end.
    pub incomplete: Vec<String>,
    /// The partitions end at different times, and the state of the transactions is left out.
    pub is_partial: bool,
}

#[derive(Debug)]
pub struct Cut {
    image: Arc<Image>,
    ends: Ends,
    pending: BTreeSet<PartitionKey>,
    covered: BTreeMap<PartitionKey, Covering>,
}

impl Cut {
    /// `is_delayed` tells the topics whose settings hold back uploads. The cut does not wait for them.
    pub fn new(image: Arc<Image>, ends: Ends, is_delayed: impl Fn(&str) -> bool) -> Result<Cut, Spoiled> {
        let mut pending = BTreeSet::new();

        for topic in image.topics() {
            let is_awaited = image.is_uploaded(&topic.name) && !is_delayed(&topic.name);
            for (index, _) in (0..).zip(&topic.partitions).filter(|(_, partition)| partition.has_leader()) {
                let key = (topic.id, index);
                let uploaded = image.tiering().head(key).map_or(0, |head| head.end);
                let end = ends.get(&key).filter(|end| **end >= uploaded);
                let end = end.ok_or_else(|| Spoiled::Unreported(name(topic, index)))?;

                if is_awaited && *end > uploaded {
                    pending.insert(key);
                }
            }
        }
        Ok(Cut { image, ends, pending, covered: BTreeMap::new() })
    }

    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    pub fn ends(&self) -> &Ends {
        &self.ends
    }

    /// A partition, as `topic-index`, whose upload the cut still waits for.
    pub fn awaited(&self) -> Option<String> {
        let (topic, index) = self.pending.first()?;
        Some(name(self.image.topic_by_id(topic)?, *index))
    }

    /// Whether giving up on the awaited uploads could tear a transaction. `transaction_ends` were read after the cut.
    pub fn awaits_transaction(&self, transaction_ends: &Ends) -> bool {
        let state = self.image.topic_id(TRANSACTION_STATE);
        self.pending.iter().any(|key| {
            let uploaded = self.image.tiering().head(*key).map_or(0, |head| head.end);
            Some(key.0) == state || transaction_ends.get(key).is_none_or(|end| *end > uploaded)
        })
    }

    /// Notes the heads of a later image that have reached the cut.
    pub fn observe(&mut self, later: &Image) -> Result<(), Spoiled> {
        if owner(later) != owner(&self.image) {
            return Err(Spoiled::Reclaimed);
        }

        for key in std::mem::take(&mut self.pending) {
            let Some(topic) = later.topic_by_id(&key.0).filter(|topic| later.is_uploaded(&topic.name)) else {
                continue;
            };
            let end = self.ends.get(&key).copied().unwrap_or(0);
            let Some(head) = later.tiering().head(key).filter(|head| head.end >= end) else {
                self.pending.insert(key);
                continue;
            };

            let states = self.image.partition_by_id(key).zip(topic.partition(key.1));
            if states.is_some_and(|(was, now)| now.unclean_epoch() > was.leader_epoch) {
                return Err(Spoiled::UncleanElection(name(topic, key.1)));
            }
            // A record after the cut may have replaced one before it.
            if head.cleaning.clean_end > end && head.start < end {
                return Err(Spoiled::Compacted(name(topic, key.1)));
            }
            self.covered.insert(key, Covering { root: head.root, start: head.start });
        }
        Ok(())
    }

    /// Partitions that the cut still waits for are incomplete. `now_ms` is wall-clock time.
    pub fn restorable(&self, now_ms: i64) -> Restorable {
        // A coordinator that lacks a transaction would leave it open in the partitions for ever.
        let state = self.image.topic(TRANSACTION_STATE).filter(|topic| self.image.is_uploaded(&topic.name));
        let mut keys = state.iter().flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, _)| (topic.id, index)));
        if keys.all(|key| self.is_complete(key)) && !self.drops_restored_records(now_ms) {
            restorable(&self.image, &self.ends, Some(&self.covered), now_ms)
        } else {
            partial(&self.image, &self.ends, now_ms)
        }
    }

    /// A repeated restore then prefers the origin. Later, the new records of the other partitions count for more.
    fn drops_restored_records(&self, now_ms: i64) -> bool {
        let claim = self.image.tiering().claim();
        if claim.is_none_or(|claim| claim.generation.number > 1 || now_ms - claim.opened_ms >= RESTORE_MS) {
            return false;
        }

        self.image.tiering().heads().any(|(key, head)| {
            head.restore.is_some_and(|restore| restore.root.is_some())
                && !self.covered.contains_key(key)
                && !keeps_restore_point(&self.image, *key, self.ends.get(key).copied(), false)
        })
    }

    fn is_complete(&self, key: PartitionKey) -> bool {
        let uploaded = self.image.tiering().head(key).map_or(0, |head| head.end);
        self.covered.contains_key(&key) || self.ends.get(&key) == Some(&uploaded)
    }
}

/// The claim's token, and whether it is rolled back.
fn owner(image: &Image) -> Option<(u64, bool)> {
    image.tiering().claim().map(|claim| (claim.token, claim.is_rolled_back))
}

/// The metadata for a restore of just the heads of `image`. `now_ms` is wall-clock time.
pub fn partial(image: &Image, ends: &Ends, now_ms: i64) -> Restorable {
    restorable(image, ends, None, now_ms)
}

fn restorable(image: &Image, ends: &Ends, cut: Option<&BTreeMap<PartitionKey, Covering>>, now_ms: i64) -> Restorable {
    let mut result = Restorable { image: image.clone(), incomplete: Vec::new(), is_partial: cut.is_none() };

    for topic in image.topics() {
        let is_uploaded = image.is_uploaded(&topic.name);
        let is_dropped =
            if is_uploaded { result.is_partial && &*topic.name == TRANSACTION_STATE } else { is_internal(&topic.name) };

        for (index, _) in (0..).zip(&topic.partitions) {
            let key = (topic.id, index);
            let current = image.tiering().head(key);
            let end = ends.get(&key).copied();

            let head = if is_dropped {
                None
            } else if is_uploaded {
                let head = match current {
                    Some(head) => (**head).clone(),
                    None => RemoteHead::empty(FIRST_VERSION, 0, now_ms),
                };
                let covering = cut.and_then(|covered| covered.get(&key).copied());
                let is_kept = covering.is_none() && keeps_restore_point(image, key, end, result.is_partial);
                let head = if is_kept { head } else { continue_at(head, end, covering) };
                if end.is_none() || head.restore.is_some_and(|restore| restore.root.is_none()) {
                    result.incomplete.push(name(topic, index));
                }
                Some(head)
            } else {
                // It restarts empty at its old end, so that committed offsets and sequence numbers stay valid.
                let end = end.or(current.map(|head| head.end)).filter(|end| *end > 0);
                end.map(|end| RemoteHead::empty(FIRST_VERSION, end, now_ms))
            };
            result.image.apply(&Record::RemoteHead { topic: topic.id, index, head: head.map(Box::new) });
        }
    }
    result
}

/// Whether the restore point of an earlier cut also serves a partition that ends at `end`.
fn keeps_restore_point(image: &Image, key: PartitionKey, end: Option<i64>, is_partial: bool) -> bool {
    let Some(restore) = image.tiering().head(key).and_then(|head| head.restore) else { return false };
    let Some(partition) = image.partition_by_id(key) else { return false };

    // The coordinators must still know the transactions that are open in it. They do until a replica takes the markers.
    let has_started = end.is_some() || partition.replicas.iter().any(|node| image.broker(*node).is_some());
    let may_hang = image.topic(TRANSACTION_STATE).is_some() && (has_started || is_partial);
    end <= Some(restore.end) && !may_hang
}

fn continue_at(mut head: RemoteHead, end: Option<i64>, covering: Option<Covering>) -> RemoteHead {
    if let Some(covering) = covering {
        head.advance_start(covering.start);
    }

    // The manifest of an earlier restore belongs to another cut, so only its end stays.
    let end = end.max(head.restore.map(|restore| restore.end)).filter(|end| *end > head.end);
    head.restore = end.map(|end| RestorePoint { root: covering.and_then(|covering| covering.root), end });
    head
}

/// The partitions whose offsets clients know, and whose leaders have not reported.
pub fn unreported(image: &Image, ends: &Ends) -> Vec<PartitionKey> {
    let topics = image.topics().filter(|topic| !is_internal(&topic.name));
    let keys = topics.flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, _)| (topic.id, index)));
    keys.filter(|key| !ends.contains_key(key)).collect()
}

impl Restorable {
    /// Lets a partition continue no earlier than in the metadata of a `previous` snapshot. `now_ms` is wall-clock time.
    pub fn keep_end(&mut self, key: PartitionKey, previous: &Image, now_ms: i64) {
        let end = restored_end(previous, key);
        if end <= restored_end(&self.image, key) {
            return;
        }

        let is_uploaded = self.image.topic_name(&key.0).is_some_and(|topic| self.image.is_uploaded(topic));
        let head = match self.image.tiering().head(key).filter(|_| is_uploaded) {
            // Skipping offsets would give up the records of that manifest.
            Some(head) if head.restore.is_some_and(|restore| restore.root.is_some()) => return,
            Some(head) => continue_at(RemoteHead::clone(head), Some(end), None),
            None => RemoteHead::empty(FIRST_VERSION, end, now_ms),
        };
        self.image.apply(&Record::RemoteHead { topic: key.0, index: key.1, head: Some(Box::new(head)) });
    }
}

fn restored_end(image: &Image, key: PartitionKey) -> i64 {
    image.tiering().head(key).map_or(0, |head| head.restore.map_or(head.end, |restore| restore.end))
}

fn name(topic: &TopicImage, index: i32) -> String {
    format!("{}-{index}", topic.name)
}

#[cfg(test)]
mod tests {
    use millrace_metadata::partition::PartitionDelta;
    use millrace_metadata::tiering::{BucketClaim, Generation, REMOTE_STORAGE_ENABLE};
    use millrace_metadata::{ConfigResource, DirId, NO_NODE, PartitionImage, TopicId};

    use super::*;

    const TIERED: PartitionKey = (TopicId([1; 16]), 0);
    const LOCAL: PartitionKey = (TopicId([2; 16]), 0);
    const STATE: PartitionKey = (TopicId([3; 16]), 0);

    fn root(end: i64) -> Option<Location> {
        Some(Location { offset: end as u32, ..Location::default() })
    }

    fn head(start: i64, end: i64) -> RemoteHead {
        RemoteHead { end, root: root(end), ..RemoteHead::empty(7, start, 0) }
    }

    fn with_head(mut image: Image, key: PartitionKey, head: RemoteHead) -> Image {
        image.apply(&Record::RemoteHead { topic: key.0, index: key.1, head: Some(Box::new(head)) });
        image
    }

    fn changed(mut image: Image, key: PartitionKey, delta: PartitionDelta) -> Image {
        image.apply(&Record::PartitionChange { topic: key.0, index: key.1, delta: Box::new(delta) });
        image
    }

    /// The uploaded partitions have their heads at 10 and 5.
    fn image() -> Image {
        let mut image = Image::default();
        for (name, (id, index)) in [("tiered", TIERED), ("local", LOCAL), (TRANSACTION_STATE, STATE)] {
            let partition = Box::new(PartitionImage::new(&[1], &[DirId::UNASSIGNED]));
            image.apply(&Record::Topic { name: name.to_owned(), id });
            image.apply(&Record::Partition { topic: id, index, partition });
        }

        image.apply(&Record::config(ConfigResource::topic("tiered"), REMOTE_STORAGE_ENABLE, Some("true".to_owned())));
        with_head(with_head(image, TIERED, head(0, 10)), STATE, head(0, 5))
    }

    fn ends() -> Ends {
        Ends::from([(TIERED, 20), (LOCAL, 30), (STATE, 5)])
    }

    fn cut() -> Cut {
        Cut::new(image().into(), ends(), |_| false).unwrap()
    }

    #[test]
    fn the_first_head_that_reaches_the_cut_is_restored_up_to_it() {
        let mut cut = cut();
        cut.observe(&with_head(image(), TIERED, head(0, 19))).unwrap();
        assert_eq!(cut.awaited().as_deref(), Some("tiered-0"));
        cut.observe(&with_head(image(), TIERED, head(3, 25))).unwrap();
        cut.observe(&with_head(image(), TIERED, head(4, 40))).unwrap();
        assert_eq!(cut.awaited(), None);

        let Restorable { image, incomplete, is_partial } = cut.restorable(0);
        let restored = |key| RemoteHead::clone(image.tiering().head(key).unwrap());
        let restore = Some(RestorePoint { root: root(25), end: 20 });
        assert_eq!(restored(TIERED), RemoteHead { start: 3, restore, ..head(0, 10) });
        assert_eq!(restored(LOCAL), RemoteHead::empty(FIRST_VERSION, 30, 0));
        assert_eq!(restored(STATE), head(0, 5));
        assert!(incomplete.is_empty() && !is_partial);
    }

    #[test]
    fn only_a_transaction_beyond_the_restored_head_is_awaited() {
        let mut cut = cut();
        cut.observe(&with_head(image(), TIERED, head(0, 15))).unwrap();
        for (end, is_awaited) in [(None, true), (Some(0), false), (Some(10), false), (Some(11), true)] {
            assert_eq!(cut.awaits_transaction(&Ends::from_iter(end.map(|end| (TIERED, end)))), is_awaited, "{end:?}");
        }

        let cut = Cut::new(image().into(), Ends::from([(TIERED, 10), (LOCAL, 30), (STATE, 6)]), |_| false).unwrap();
        assert!(cut.awaits_transaction(&Ends::from([(STATE, 0)])));
    }

    #[test]
    fn a_delayed_topic_is_incomplete_and_keeps_its_offsets() {
        let cut = Cut::new(image().into(), ends(), |topic| topic == "tiered").unwrap();
        let restorable = cut.restorable(0);

        assert_eq!(cut.awaited(), None);
        assert_eq!(restorable.incomplete, ["tiered-0"]);
        let restore = restorable.image.tiering().head(TIERED).unwrap().restore;
        assert_eq!(restore, Some(RestorePoint { root: None, end: 20 }));
    }

    #[test]
    fn without_the_state_of_all_transactions_the_cut_is_partial() {
        let image = changed(image(), STATE, PartitionDelta { leader: Some(NO_NODE), ..PartitionDelta::default() });
        let mut cut = Cut::new(image.clone().into(), Ends::from([(TIERED, 20), (LOCAL, 30)]), |_| false).unwrap();
        cut.observe(&with_head(image, TIERED, head(0, 20))).unwrap();

        let restorable = cut.restorable(0);
        assert!(restorable.is_partial && restorable.image.tiering().head(STATE).is_none());
        assert_eq!(restorable.image.tiering().head(TIERED).unwrap().restore.unwrap().root, None);
    }

    #[test]
    fn a_whole_snapshot_keeps_the_records_of_an_unfinished_restore() {
        let restore = Some(RestorePoint { root: root(25), end: 20 });
        let generation = Generation { incarnation: 1, number: 1 };
        let claim = BucketClaim { generation, token: 1, opened_ms: 0, is_rolled_back: false };
        for (has_transactions, end, is_partial) in [
            (false, None, false),
            (false, Some(20), false),
            (false, Some(21), true),
            (true, None, false),
            (true, Some(20), true),
        ] {
            let mut image = with_head(image(), TIERED, RemoteHead { restore, ..head(0, 10) });
            image.apply(&Record::BucketClaim(Box::new(claim)));
            let mut ends = Ends::from([(LOCAL, 30), (STATE, 5)]);
            ends.extend(end.map(|end| (TIERED, end)));
            if end.is_none() {
                image = changed(image, TIERED, PartitionDelta { leader: Some(NO_NODE), ..PartitionDelta::default() });
            }
            if !has_transactions {
                image.apply(&Record::RemoveTopic { id: STATE.0 });
            }

            let cut = Cut::new(image.into(), ends, |_| false).unwrap();
            let restorable = cut.restorable(0);
            assert!(!cut.restorable(RESTORE_MS).is_partial);
            assert_eq!(restorable.is_partial, is_partial, "{end:?}");
            assert_eq!(restorable.image.tiering().head(TIERED).unwrap().restore == restore, !is_partial);
        }
    }

    #[test]
    fn an_unreported_partition_keeps_its_previous_end() {
        let previous = cut().restorable(0).image;
        let mut next = partial(&image(), &Ends::new(), 0);
        for key in unreported(&image(), &Ends::new()) {
            next.keep_end(key, &previous, 0);
        }

        assert_eq!([TIERED, LOCAL, STATE].map(|key| restored_end(&next.image, key)), [20, 30, 0]);
        assert_eq!(next.image.tiering().head(TIERED).unwrap().root, root(10));
    }

    #[test]
    fn what_could_tear_a_cut_spoils_it() {
        let name = || "tiered-0".to_owned();
        for ends in [Ends::from([(LOCAL, 30), (STATE, 5)]), Ends::from([(TIERED, 9), (LOCAL, 30), (STATE, 5)])] {
            assert_eq!(Cut::new(image().into(), ends, |_| false).unwrap_err(), Spoiled::Unreported(name()));
        }

        let mut compacted = head(0, 25);
        compacted.cleaning.clean_end = 21;
        assert_eq!(cut().observe(&with_head(image(), TIERED, compacted)), Err(Spoiled::Compacted(name())));

        let unclean = PartitionDelta { leader: Some(1), recovering: Some(true), ..PartitionDelta::default() };
        let later = with_head(changed(image(), TIERED, unclean), TIERED, head(0, 25));
        assert_eq!(cut().observe(&later), Err(Spoiled::UncleanElection(name())));
    }
}
