//! Learns the names to which a flow's files are rotated, from where a followed file has gone.

use std::collections::HashMap;
use std::path::Path;

use super::Tracker;
use crate::tail::file::Presence;
use crate::tail::search;

impl Tracker {
    /// Searches once for each matching file that has left the listing or may have been truncated. Returns whether more
    /// names are recognized now.
    pub(super) fn learn_schemes(&mut self) -> bool {
        let mut wanted = Vec::new();
        for (index, tail) in self.files.iter_mut().enumerate() {
            let has_left = tail.presence != Presence::Listed && !tail.scheme_searched && !tail.position.disappeared;
            tail.scheme_searched |= has_left;
            let position = tail.before_change.take().or_else(|| has_left.then(|| tail.position.clone()));
            if let Some(position) = position.filter(|_| self.pattern.matches(&tail.name())) {
                wanted.push((index, position, has_left));
            }
        }
        if wanted.is_empty() {
            return false;
        }

        let listed = self.list();
        let mut directories = HashMap::new();
        for (index, position, has_left) in wanted {
            let tail = &self.files[index];
            let directory = tail.path.parent().unwrap_or(Path::new("/"));
            let candidates = directories.entry(directory).or_insert_with(|| search::candidates(directory, &listed));
            let by_content = if has_left { search::find(tail, candidates) } else { None };
            let found = by_content.or_else(|| search::find_in_olddir(&tail.name(), &position, candidates));
            if found.is_none() && (has_left || position.cursor.offset == 0) {
                let copy = search::find_possible_copy(&tail.path, &position, candidates, &listed);
                self.possible_copies.extend(copy.map(|copy| (copy.clone(), tail.path.clone())));
            }

            // A link's target has not been renamed, so its name is no rotation scheme.
            let target = position.target.as_ref().and_then(|target| target.path.file_name());
            let found = found.filter(|path| path.file_name() != target).map(|path| self.pattern.scheme(path));
            if let Some(scheme) = found.filter(|scheme| !self.pattern.schemes.contains(scheme)) {
                let since = self.schemes_since_ns.entry(scheme).or_insert(u64::MAX);
                *since = position.written_ns().min(*since);
            }
        }
        !self.schemes_since_ns.is_empty()
    }
}
