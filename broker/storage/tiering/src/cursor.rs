//! Walks a manifest in offset order, and loads only the pages that the caller opens.

use millrace_metadata::tiering::Location;

use crate::error::TieringError;
use crate::format::{BLOCK, Entry};
use crate::objects::Objects;

#[derive(Debug, Default)]
pub struct Cursor {
    /// The next entry is last.
    remaining: Vec<Entry>,
}

impl Cursor {
    pub fn new(entries: &[Entry]) -> Cursor {
        let mut cursor = Cursor::default();
        cursor.push(entries);
        cursor
    }

    pub async fn at_root(objects: &Objects, root: Option<Location>) -> Result<Cursor, TieringError> {
        Ok(Cursor::new(&objects.root(root).await?.entries))
    }

    /// Makes `entries` the next ones.
    pub(crate) fn push(&mut self, entries: &[Entry]) {
        self.remaining.extend(entries.iter().rev());
    }

    /// The next entry that ends after offset `from`.
    pub fn next_entry(&mut self, from: i64) -> Option<Entry> {
        std::iter::from_fn(|| self.remaining.pop()).find(|entry| entry.end > from)
    }

    /// Continues with the entries of the page that [`Cursor::next_entry`] has just returned.
    pub async fn open(&mut self, objects: &Objects, page: Entry) -> Result<(), TieringError> {
        self.push(&objects.page(page.location).await?.entries);
        Ok(())
    }

    /// The next block that ends after offset `from`.
    pub async fn next_block(&mut self, objects: &Objects, from: i64) -> Result<Option<Entry>, TieringError> {
        while let Some(entry) = self.next_entry(from) {
            if entry.level == BLOCK {
                return Ok(Some(entry));
            }
            self.open(objects, entry).await?;
        }
        Ok(None)
    }

    pub(crate) fn into_entries(mut self) -> Vec<Entry> {
        self.remaining.reverse();
        self.remaining
    }
}
