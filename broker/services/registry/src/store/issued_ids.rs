//! The schema ids that have been issued, in the metadata. Records and clients keep an id that `_schemas` has lost.

use millrace_frontend::cluster::{Cluster, ClusterError, load, put};
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::{ABSENT, REGISTRY_KEY_PREFIX};
use millrace_metadata::features::{CONFIRMED_POSITIONS, MILLRACE_VERSION};
use millrace_metadata::limits::ROLLBACK_EPOCH_GAP;
use millrace_metadata::names::SCHEMAS;
use serde::{Deserialize, Serialize};

use super::follower::Snapshot;
use super::topic::Leadership;
use crate::state::{IdFloor, IdTotals};

const NAME: &str = "ids";

/// The document `registry/ids`, from `millrace.version` 22 on. It covers all contexts, because any user can add one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct IssuedIds {
    /// The id and the leader epoch of `_schemas`.
    topic: String,
    epoch: i32,
    /// With the append that follows this document.
    totals: IdTotals,
    /// The members of [`IdFloor`].
    floor: i32,
    #[serde(default)]
    unshared_floor: i32,
    /// The offset of that append. Once the log has passed it, a missing id is lost.
    #[serde(default)]
    offset: i64,
}

impl IssuedIds {
    /// For a log with these totals and this end offset.
    fn under(self, leadership: Leadership, found: IdTotals, end: i64) -> IssuedIds {
        let topic = leadership.topic.to_string();
        let epoch = leadership.epoch;
        if self.topic == topic && self.epoch == epoch && end <= self.offset {
            return self;
        }

        let raise = |floor: i32, stored_highest: i32, found_highest: i32| {
            if self.epoch < leadership.history_start {
                // The abandoned history has issued ids that nothing here knows. The epoch has followed the clock.
                let gap = (epoch - self.epoch).saturating_add(ROLLBACK_EPOCH_GAP);
                floor.max(stored_highest).max(found_highest).saturating_add(gap)
            } else if self.topic != topic || found.sum < self.totals.sum {
                floor.max(stored_highest)
            } else {
                floor
            }
        };
        let floor = raise(self.floor, self.totals.highest, found.highest);
        let unshared_floor = raise(self.unshared_floor, self.totals.highest_unshared, found.highest_unshared);

        let totals = IdTotals { sum: found.sum, ..self.totals.merge(found) };
        IssuedIds { topic, epoch, totals, floor, unshared_floor, offset: end }
    }

    fn id_floor(&self) -> IdFloor {
        IdFloor { shared: self.floor, unshared: self.unshared_floor }
    }
}

/// With the version of the document.
fn current(image: &Image, snapshot: &Snapshot) -> Result<Option<(IssuedIds, u64)>, ClusterError> {
    let Some(leadership) = snapshot.leadership.filter(|_| image.level(MILLRACE_VERSION) >= CONFIRMED_POSITIONS) else {
        return Ok(None);
    };

    let (stored, version) = load(image, REGISTRY_KEY_PREFIX, NAME)?.unwrap_or((IssuedIds::default(), ABSENT));
    Ok(Some((stored.under(leadership, snapshot.state.id_totals(&[]), snapshot.end), version)))
}

/// A new id must be above it. It is 0 until the topic loses an id or is rolled back.
pub fn floor(image: &Image, snapshot: &Snapshot) -> Result<IdFloor, ClusterError> {
    Ok(current(image, snapshot)?.map(|(issued, _)| issued.id_floor()).unwrap_or_default())
}

/// Must succeed before an append to `snapshot` that results in `totals`. `image` has the snapshot's leader.
pub(crate) async fn store(
    cluster: &Cluster,
    image: &Image,
    snapshot: &Snapshot,
    totals: IdTotals,
) -> Result<(), ClusterError> {
    let Some(change) = change(image, snapshot, totals)? else { return Ok(()) };
    cluster.alter(vec![change]).await
}

/// What must be stored before that append. `None` below `millrace.version` 22.
pub fn change(image: &Image, snapshot: &Snapshot, totals: IdTotals) -> Result<Option<DocumentChange>, ClusterError> {
    let Some((mut issued, version)) = current(image, snapshot)? else { return Ok(None) };

    issued.totals = issued.totals.merge(totals);
    put(&format!("{REGISTRY_KEY_PREFIX}{NAME}"), version, &issued).map(Some)
}

/// A link's copy is protected after its promotion.
pub(crate) fn are_protected(image: &Image) -> bool {
    image.level(MILLRACE_VERSION) >= CONFIRMED_POSITIONS
        && image.topic(SCHEMAS).is_some_and(|topic| !topic.is_read_only())
}

/// Whether the log has ids that no append has stored: from before the upgrade, or from a migration.
pub(crate) fn is_outdated(image: &Image, snapshot: &Snapshot) -> bool {
    if !are_protected(image) || snapshot.leadership != Leadership::of(image) {
        return false;
    }

    let found = snapshot.state.id_totals(&[]);
    load::<IssuedIds>(image, REGISTRY_KEY_PREFIX, NAME).is_ok_and(|stored| {
        let stored = stored.map(|(issued, _)| issued.totals).unwrap_or_default();
        stored.merge(found) != stored
    })
}

#[cfg(test)]
mod tests {
    use millrace_metadata::TopicId;
    use millrace_records::OwnedRecord;

    use super::*;
    use crate::state::{Entry, State};

    /// A rollback has begun any epoch from 100 on.
    fn leadership(topic: TopicId, epoch: i32) -> Leadership {
        Leadership { topic, epoch, history_start: if epoch >= 100 { epoch } else { 0 } }
    }

    #[test]
    fn only_a_loss_or_a_rollback_raises_the_floor() {
        let topic = TopicId::from_random([1; 16]);
        let totals = IdTotals { highest: 9, highest_unshared: 0, sum: 12 };
        let stored = IssuedIds { topic: topic.to_string(), epoch: 3, totals, offset: 20, ..IssuedIds::default() };
        let floor =
            |topic, epoch, sum| stored.clone().under(leadership(topic, epoch), IdTotals { sum, ..totals }, 20).floor;

        assert_eq!(floor(topic, 3, 11), 0, "an append is in flight");
        assert_eq!(floor(topic, 4, 12), 0, "a clean election");
        assert_eq!(floor(topic, 4, 11), 9, "a small context has lost an id");
        assert_eq!(floor(TopicId::from_random([2; 16]), 0, 12), 9, "a new topic");
        assert_eq!(floor(topic, 50_003, 12), 60_009, "a restore");
        assert_eq!(floor(topic, 50_103, 12), 60_109, "the same restore, later");
        assert_eq!(floor(topic, 103, 12), 10_109, "a restore soon after another");

        let compacted = stored.under(leadership(topic, 3), IdTotals { highest: 8, sum: 11, ..totals }, 22);
        assert_eq!(compacted.floor, 9, "a client's tombstone");
    }

    fn with_max_ids(max_ids: &[(&str, i32)]) -> State {
        let mut state = State::default();
        for &(context, id) in max_ids {
            for (key, value) in state.encode(&[Entry::MaxId { context: context.to_owned(), id }]) {
                let value = value.map(Into::into);
                state.apply(&OwnedRecord { key: Some(key.into()), value, ..OwnedRecord::default() });
            }
        }
        state
    }

    #[test]
    fn a_high_id_raises_the_floor_only_of_contexts_with_high_ids() {
        const HIGH: i32 = 2_100_000_000;
        let topic = TopicId::from_random([1; 16]);

        // The default context has issued id 9.
        for (issued_high, found, epoch, expected, event) in [
            (i32::MAX, [8, i32::MAX], 4, [Some(10), None], "a low id is lost"),
            (i32::MAX, [9, 0], 4, [Some(10), Some(10)], "the import is lost"),
            (i32::MAX - 1, [9, i32::MAX - 1], 50_003, [Some(60_010), None], "a restore near the end"),
            (HIGH + 1, [9, HIGH], 4, [Some(10), Some(HIGH + 2)], "a high id is lost"),
            (HIGH, [9, HIGH], 50_003, [Some(60_010), Some(HIGH + 60_001)], "a restore"),
        ] {
            let totals = with_max_ids(&[(".", 9), (".high", issued_high)]).id_totals(&[]);
            let stored = IssuedIds { topic: topic.to_string(), epoch: 3, totals, offset: 20, ..IssuedIds::default() };

            let state = with_max_ids(&[(".", found[0]), (".high", found[1])]);
            let issued = stored.under(leadership(topic, epoch), state.id_totals(&[]), 20);
            let state = state.with_id_floor(issued.id_floor());
            assert_eq!([state.next_id("."), state.next_id(".high")], expected, "{event}");
        }
    }
}
