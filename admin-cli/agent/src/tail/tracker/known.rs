//! Finds the files that have positions in a new listing, or outside it.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{Initial, RETRY_AFTER, Tracker};
use crate::tail::content::Content;
use crate::tail::copying::is_recent_copy;
use crate::tail::file::Presence;
use crate::tail::listed::Listed;
use crate::tail::position::Identity;

impl Tracker {
    /// Updates the known files from a new listing. Returns the others, and whether a known file was truncated.
    pub(super) fn match_known(&mut self, listed: Vec<Listed>, initial: Initial) -> (Vec<Listed>, bool) {
        // After a restart, a truncated file has two positions. The later one counts; the other waits for its copy.
        self.files.sort_by_key(|tail| (!tail.is_lost(), tail.id));
        let known: HashMap<Identity, usize> = (self.files.iter().enumerate())
            .filter(|(_, tail)| tail.presence != Presence::Lost { truncated: true })
            .map(|(index, tail)| (tail.position.identity, index))
            .collect();
        let followed = listed.iter().filter(|file| !file.rotated && known.contains_key(&file.identity));
        let live: Vec<PathBuf> = followed.map(|file| file.path.clone()).collect();

        // This comes before the check for truncation. Otherwise a truncation in between would make a copy look new.
        let is_postponed = |file: &Listed| {
            let is_new = !known.contains_key(&file.identity) && self.initial_for(file, initial) == Initial::Start;
            is_new && is_recent_copy(file, &live).unwrap_or(false)
        };
        let (postponed, mut listed): (Vec<_>, Vec<_>) = listed.into_iter().partition(is_postponed);
        self.postponed = postponed.iter().any(|file| file.stamp.size > 0);
        self.failures.retain(|_, at| at.elapsed() < RETRY_AFTER);

        if listed.iter().any(|file| file.rotated && !known.contains_key(&file.identity)) {
            // The new file may be the compressed form of a known one that was deleted during the listing.
            listed.retain_mut(|file| file.update_stamp() || !known.contains_key(&file.identity));
        }
        let mut missing: BTreeSet<_> = known.values().copied().collect();
        let mut new = Vec::new();
        let mut truncated = false;
        for file in listed {
            let index = known.get(&file.identity).and_then(|index| missing.take(index));
            match index.map_or(Ok(false), |index| self.refresh(index, &file)) {
                Ok(true) => {}
                Ok(false) => {
                    truncated |= index.is_some();
                    new.push(file);
                }
                Err(error) => _ = self.failed(&file.path, error),
            }
        }
        self.follow_unlisted(&missing);
        (new, truncated)
    }

    /// Returns whether the file with a known identity still has the content that was read.
    fn refresh(&mut self, index: usize, file: &Listed) -> io::Result<bool> {
        let tail = &mut self.files[index];
        let unchanged = tail.stamp().or(tail.position.finished) == Some(file.stamp);
        let intact = match (unchanged, file.gzip) {
            (true, _) => true,
            (false, true) if tail.position.finished.is_some() => false,
            (false, _) => {
                let mut content = Content::open(&file.path, file.identity, file.gzip)?;
                let head = content.head()?;
                content.reaches(&head, &tail.position.cursor)? == Some(true)
            }
        };
        if !intact {
            tail.lose(true);
            return Ok(false);
        }

        let target = tail.position.target.take();
        let has_moved = tail.path != file.path || tail.position.lost_ns.is_some();
        tail.attach(file);

        let changed = has_moved || tail.position.target != target;
        self.changes.extend(changed.then(|| (tail.id, Some(tail.position.clone()))));
        Ok(true)
    }

    /// Keeps reading the files that have left the listing, if they are open or still in their directory.
    fn follow_unlisted(&mut self, missing: &BTreeSet<usize>) {
        let mut directories = HashMap::new();
        for index in missing {
            let tail = &mut self.files[*index];
            let restored = tail.is_lost() && !tail.searched;
            // A link can have more former targets than the process may open.
            let is_done = tail.position.is_former_target() && tail.position.finished.is_some();
            if tail.content.is_none() && !is_done && (tail.presence == Presence::Listed || restored) {
                let directory = tail.path.parent().unwrap_or(Path::new("/")).to_owned();
                let paths = directories.entry(directory).or_insert_with_key(|directory| identities(directory));
                let identity = tail.position.identity;
                let gzip = tail.position.path.ends_with(".gz");
                tail.content = paths.get(&identity).and_then(|path| Content::open(path, identity, gzip).ok());
                tail.gzip = gzip;
                tail.searched = true;
            }

            match tail.content.as_ref().and_then(|content| content.stamp().ok()) {
                Some(stamp) => {
                    tail.presence = Presence::Unlisted;
                    tail.position.lost_ns = None;
                    tail.replaced = true;
                    tail.observe(stamp);
                }
                None if tail.is_lost() => {}
                None => tail.lose(false),
            }
        }
    }
}

fn identities(directory: &Path) -> HashMap<Identity, PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().map_while(Result::ok);
    let files = entries.filter_map(|entry| Some((entry.metadata().ok().filter(fs::Metadata::is_file)?, entry.path())));
    files.map(|(metadata, path)| (Identity::of(&metadata), path)).collect()
}
