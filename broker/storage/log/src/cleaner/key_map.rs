//! The latest offset of each key, in bounded memory (`SkimpyOffsetMap.java`).

use std::hash::{BuildHasher, RandomState};

use millrace_records::DecodeError;
use millrace_records::record::Records;
use siphasher::sip128::SipHasher13;

/// Four words of key hash, then one more than the distance from the base offset; 0 marks a free slot.
type Slot = [u32; 5];

pub type KeyHash = [u32; 4];

/// What the cleaner needs to know of a record.
pub struct Hashed {
    pub key: Option<KeyHash>,
    pub offset_delta: i32,
    pub is_tombstone: bool,
}

const MAX_LOAD_PERCENT: usize = 80;

/// An open-addressing table of 128-bit hashes. The hash key is secret, so clients cannot construct colliding keys.
pub struct KeyMap {
    slots: Vec<Slot>,
    free: usize,
    base_offset: i64,
    hasher: SipHasher13,
}

impl KeyMap {
    /// A map for up to `keys` keys at or after `base_offset`, of at most `max_bytes`.
    pub fn new(base_offset: i64, keys: usize, max_bytes: usize) -> KeyMap {
        let slots = (keys.saturating_mul(2)).min(max_bytes / size_of::<Slot>()).max(2);
        let random = RandomState::new();
        let hasher = SipHasher13::new_with_keys(random.hash_one(0), random.hash_one(1));
        KeyMap { slots: vec![[0; 5]; slots], free: slots * MAX_LOAD_PERCENT / 100, base_offset, hasher }
    }

    /// A map that only hashes.
    pub fn empty() -> KeyMap {
        KeyMap::new(0, 0, 0)
    }

    /// Replaces `out` with the records of one batch, and loads their slots into the CPU cache. These loads overlap,
    /// whereas each lookup would wait for its own.
    pub fn hash(&self, records: Records<'_>, out: &mut Vec<Hashed>) -> Result<(), DecodeError> {
        out.clear();
        for record in records {
            let record = record?;
            let key = record.key.map(|key| self.hasher.hash(key));
            let key = key.map(|hash| [(hash.h1 >> 32) as u32, hash.h1 as u32, (hash.h2 >> 32) as u32, hash.h2 as u32]);
            out.push(Hashed { key, offset_delta: record.offset_delta, is_tombstone: record.value.is_none() });
        }
        // A probe often continues in the next cache line.
        let slots = out.iter().filter_map(|record| record.key).flat_map(|key| [self.home(key), self.home(key) + 3]);
        std::hint::black_box(slots.filter_map(|index| self.slots.get(index)).fold(0, |sum, slot| sum ^ slot[4]));
        Ok(())
    }

    /// Offsets must ascend. Returns false and changes nothing if the entry does not fit.
    pub fn insert(&mut self, key: KeyHash, offset: i64) -> bool {
        let Ok(distance) = u32::try_from(offset - self.base_offset + 1) else { return false };
        let index = self.find(key);
        let [a, b, c, d] = key;
        if self.slots[index][4] == 0 {
            let Some(free) = self.free.checked_sub(1) else { return false };
            self.free = free;
        }
        self.slots[index] = [a, b, c, d, distance];
        true
    }

    pub fn get(&self, key: KeyHash) -> Option<i64> {
        let distance = self.slots[self.find(key)][4].checked_sub(1)?;
        Some(self.base_offset + i64::from(distance))
    }

    fn home(&self, [high, low, ..]: KeyHash) -> usize {
        (((u128::from(high) << 32 | u128::from(low)) * self.slots.len() as u128) >> 64) as usize
    }

    /// The key's slot, or the free slot where it belongs.
    fn find(&self, key: KeyHash) -> usize {
        let mut index = self.home(key);
        while self.slots[index][4] != 0 && self.slots[index][..4] != key {
            index = if index + 1 == self.slots.len() { 0 } else { index + 1 };
        }
        index
    }
}
