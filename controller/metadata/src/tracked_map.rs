//! A persistent map that remembers its recently written keys, so that comparing two versions costs as much as the
//! writes between them.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;

use rpds::{ListSync, RedBlackTreeMapSync};

/// A map remembers between this many writes and twice as many. Versions that are further apart are compared key by key.
const WRITES_KEPT: usize = 4096;

/// Reads go through `Deref`. Clones share all data.
#[derive(Clone)]
pub(crate) struct TrackedMap<K: Ord, V> {
    map: RedBlackTreeMapSync<K, V>,
    /// The written keys, newest first. Clones share the elements, so an element's address identifies one version.
    recent: ListSync<K>,
    /// The writes before `recent`.
    older: ListSync<K>,
}

impl<K: Ord + Clone, V: Clone> TrackedMap<K, V> {
    pub fn insert(&mut self, key: K, value: V) {
        self.remember(key.clone());
        self.map.insert_mut(key, value);
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        if let Some((stored, _)) = self.map.get_key_value(key) {
            self.remember(stored.clone());
            self.map.remove_mut(key);
        }
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.remember(key.clone());
        self.map.get_mut(key)
    }

    fn remember(&mut self, key: K) {
        if self.recent.len() >= WRITES_KEPT {
            self.older = std::mem::replace(&mut self.recent, ListSync::new_sync());
        }
        self.recent.push_front_mut(key);
    }

    /// The keys whose entries may differ from those in `old`, which can be any map.
    pub fn written_since<'a>(&'a self, old: &'a Self) -> BTreeSet<&'a K> {
        match old.recent.first().and_then(|newest| self.writes().position(|key| std::ptr::eq(key, newest))) {
            Some(count) => self.writes().take(count).collect(),
            None => old.map.keys().chain(self.map.keys()).collect(),
        }
    }

    /// The remembered keys, newest first.
    fn writes(&self) -> impl Iterator<Item = &K> {
        self.recent.iter().chain(self.older.iter())
    }
}

impl<K: Ord, V> Deref for TrackedMap<K, V> {
    type Target = RedBlackTreeMapSync<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

impl<K: Ord, V> Default for TrackedMap<K, V> {
    fn default() -> Self {
        TrackedMap { map: RedBlackTreeMapSync::new_sync(), recent: ListSync::new_sync(), older: ListSync::new_sync() }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for TrackedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.map == other.map
    }
}

impl<K: Ord, V: Eq> Eq for TrackedMap<K, V> {}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for TrackedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.map.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(count: usize) -> TrackedMap<usize, u8> {
        let mut map = TrackedMap::default();
        (0..count).for_each(|key| map.insert(key, 0));
        map
    }

    #[test]
    fn a_comparison_visits_only_the_written_keys() {
        for count in [10, WRITES_KEPT - 1, WRITES_KEPT, 5 * WRITES_KEPT] {
            let old = filled(count);
            let mut new = old.clone();
            assert!(new.written_since(&old).is_empty());
            new.insert(count, 1);
            new.remove(&2);
            *new.get_mut(&7).unwrap() = 1;
            assert_eq!(Vec::from_iter(new.written_since(&old)), [&2, &7, &count]);
            assert!(new.recent.len() + new.older.len() <= 2 * WRITES_KEPT);
        }
    }

    #[test]
    fn other_versions_are_compared_in_full() {
        let base = filled(3);
        let (mut sibling, mut new) = (base.clone(), base.clone());
        sibling.insert(9, 1);
        new.insert(9, 2);
        for old in [&sibling, &filled(3), &TrackedMap::default()] {
            assert_eq!(new.written_since(old).len(), 4);
        }
        assert_eq!(base.written_since(&new).len(), 4);
        new.remove(&0);
        (0..2 * WRITES_KEPT).for_each(|_| new.insert(1, 1));
        assert!(new.written_since(&base).contains(&0));
    }
}
