//! A set of data objects.

use std::collections::BTreeMap;

use millrace_metadata::tiering::ObjectId;

const BITMAP_WORDS: usize = 8;
const BITMAP_BITS: u32 = BITMAP_WORDS as u32 * u64::BITS;

/// A writer numbers its objects consecutively, so each takes little more than a bit.
#[derive(Debug, Default)]
pub struct ObjectSet(BTreeMap<ObjectId, [u64; BITMAP_WORDS]>);

impl ObjectSet {
    /// The key of the object's bitmap, its word there, and its bit.
    fn position(id: ObjectId) -> (ObjectId, usize, u64) {
        let bit = id.counter % BITMAP_BITS;
        (ObjectId { counter: id.counter - bit, ..id }, (bit / u64::BITS) as usize, 1 << (bit % u64::BITS))
    }

    pub fn insert(&mut self, id: ObjectId) {
        let (key, word, bit) = ObjectSet::position(id);
        self.0.entry(key).or_default()[word] |= bit;
    }

    pub fn contains(&self, id: ObjectId) -> bool {
        let (key, word, bit) = ObjectSet::position(id);
        self.0.get(&key).is_some_and(|bitmap| bitmap[word] & bit != 0)
    }
}
