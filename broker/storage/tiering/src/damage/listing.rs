//! The data objects that the bucket has, and their sizes.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use millrace_metadata::tiering::{Location, ObjectId};

use crate::bucket::Bucket;
use crate::error::TieringError;
use crate::format::{DATA_FOLDER, byte_range, parse_object_name};
use crate::object_set::ObjectSet;

/// The sizes of this many consecutive objects share a key.
const GROUP: usize = 64;
/// About 20 MB, for the newest four million objects.
const MAX_GROUPS: usize = 65_536;

#[derive(Default)]
pub struct Listing {
    objects: ObjectSet,
    sizes: BTreeMap<ObjectId, Box<[u32; GROUP]>>,
}

impl Listing {
    pub async fn read(bucket: &dyn Bucket) -> Result<Listing, TieringError> {
        let mut listing = Listing::default();
        let mut listed = bucket.list_sizes(DATA_FOLDER);

        while let Some((name, size)) = listed.try_next().await? {
            if let Some(id) = parse_object_name(&name) {
                listing.insert(id, size.and_then(|size| size.try_into().ok()).unwrap_or(u32::MAX));
            }
        }
        Ok(listing)
    }

    fn insert(&mut self, id: ObjectId, size: u32) {
        self.objects.insert(id);

        let (group, place) = position(id);
        self.sizes.entry(group).or_insert_with(|| Box::new([u32::MAX; GROUP]))[place] = size;
        if self.sizes.len() > MAX_GROUPS {
            self.sizes.pop_first();
        }
    }

    /// Whether the object is missing, or known to end too early.
    pub fn lacks(&self, location: Location) -> bool {
        let (group, place) = position(location.object);
        !self.objects.contains(location.object)
            || self.sizes.get(&group).is_some_and(|sizes| u64::from(sizes[place]) < byte_range(location).end)
    }
}

fn position(id: ObjectId) -> (ObjectId, usize) {
    let place = id.counter % GROUP as u32;
    (ObjectId { counter: id.counter - place, ..id }, place as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_objects_lose_their_sizes() {
        let id = |counter| ObjectId { counter, ..ObjectId::default() };
        let mut listing = Listing::default();
        for group in 0..=MAX_GROUPS {
            listing.insert(id((group * GROUP) as u32), 10);
        }

        for (counter, len, lacks) in [(64, 6, false), (64, 7, true), (65, 1, true), (0, 7, false), (1, 1, true)] {
            assert_eq!(listing.lacks(Location { object: id(counter), offset: 4, len, checksum: 0 }), lacks);
        }
    }
}
