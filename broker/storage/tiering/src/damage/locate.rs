//! Maps lost objects to offsets, and tells the controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, stream};
use millrace_log::PartitionKey;
use millrace_metadata::Image;
use millrace_metadata::tiering::{Damage, DamageUpdate, Location, RemoteHead, TieringCommand};

use super::listing::Listing;
use crate::error::TieringError;
use crate::format::{CHUNK, Entry, Page};
use crate::host::Host;
use crate::objects::{Objects, PageCache};
use crate::status::Status;

const CONCURRENT_PARTITIONS: usize = 16;
const MAX_UPDATES_PER_COMMAND: usize = 2_500;

pub type Losses = BTreeMap<PartitionKey, Damage>;

#[derive(Debug, Default)]
pub struct Audit {
    pub losses: Losses,
    /// The error of a page that the server denies. Its offsets are no losses, because the leader would have to download
    /// all of them after a short denial.
    pub denied: Option<TieringError>,
}

/// As [`audit_readable`], but fails if a page is denied.
pub async fn audit(objects: &Objects, image: &Image) -> Result<Losses, TieringError> {
    let Audit { losses, denied } = audit_readable(objects, image).await?;
    denied.map_or(Ok(losses), Err)
}

/// Compares the manifests of `image` with a listing of the bucket. Reads no records.
pub async fn audit_readable(objects: &Objects, image: &Image) -> Result<Audit, TieringError> {
    // Every object of the image was stored before this listing begins.
    let listing = Listing::read(&*objects.bucket).await?;

    let uncached = Objects { bucket: objects.bucket.clone(), pages: PageCache::new(0) };
    let mut audit = Audit::default();
    let mut results = stream::iter(image.tiering().heads())
        .map(async |(key, head)| (*key, locate(&uncached, head, |location| listing.lacks(location)).await))
        .buffer_unordered(CONCURRENT_PARTITIONS);
    while let Some((key, located)) = results.next().await {
        let Located { damage, denied } = located?;
        audit.losses.extend(damage.map(|damage| (key, damage)));
        audit.denied = audit.denied.or(denied);
    }
    Ok(audit)
}

/// One root from each object that has any, oldest first. Leaves out the partitions whose damage allows no eviction.
fn roots(image: &Image) -> Vec<Location> {
    let evictable = image.tiering().heads().filter(|(key, head)| {
        image.tiering().damage(**key).is_none_or(|damage| damage.start > head.start || damage.end < head.end)
    });
    let mut roots = Vec::from_iter(evictable.filter_map(|(_, head)| head.root));
    roots.sort_unstable();
    roots.dedup_by_key(|root| root.object);
    roots
}

/// Reads up to `limit` roots. Rounds extend cached roots, so only the next sweep would notice an emptied bucket.
pub(crate) async fn has_lost_root(host: &impl Host, limit: usize) -> Result<bool, TieringError> {
    let mut reads = stream::iter(roots(&host.image()))
        .take(limit)
        .map(|root| host.objects().read(root, Some))
        .buffer_unordered(CONCURRENT_PARTITIONS);

    while let Some(read) = reads.next().await {
        match read {
            Err(TieringError::Missing(_) | TieringError::Damaged(_)) => return Ok(true),
            Ok(_) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// An entry that stands for a whole manifest.
pub(super) fn root_entry(location: Location, start: i64, end: i64) -> Entry {
    Entry { level: u8::MAX, location, start, end, ..Entry::default() }
}

#[derive(Default)]
struct Located {
    damage: Option<Damage>,
    /// See [`Audit::denied`].
    denied: Option<TieringError>,
}

impl Located {
    fn add(&mut self, entry: Entry) {
        let lost = Damage { start: entry.start, end: entry.end };
        self.damage = Some(self.damage.unwrap_or(lost).union(lost));
    }
}

/// The offsets of `head` that need a lost object or an unreadable page.
async fn locate(
    objects: &Objects,
    head: &RemoteHead,
    is_lost: impl Fn(Location) -> bool,
) -> Result<Located, TieringError> {
    let mut entries = Vec::from_iter(head.root.map(|root| root_entry(root, head.start, head.end)));
    entries.extend(head.restore.and_then(|restore| Some(root_entry(restore.root?, head.end, restore.end))));
    let mut located = Located::default();

    while let Some(entry) = entries.pop() {
        let page = match (entry.level > CHUNK, is_lost(entry.location)) {
            (true, false) => objects.page(entry.location).await,
            // The cache may still have it, and the failure may be over.
            (true, true) => objects.read(entry.location, |bytes| Page::decode(&bytes).map(Arc::new)).await,
            (false, false) => continue,
            (false, true) => {
                located.add(entry);
                continue;
            }
        };

        match page {
            Ok(page) => entries.extend(page.entries.iter().filter_map(|child| within(*child, &entry))),
            Err(TieringError::Missing(_) | TieringError::Damaged(_)) => located.add(entry),
            Err(error @ TieringError::DeniedObject { .. }) => located.denied = Some(error),
            Err(error) => return Err(error),
        }
    }
    Ok(located)
}

fn within(child: Entry, parent: &Entry) -> Option<Entry> {
    let start = child.start.max(parent.start);
    let end = child.end.min(parent.end);
    (start < end).then_some(Entry { start, end, ..child })
}

/// One line for each partition.
pub fn describe(image: &Image, losses: &Losses) -> Vec<String> {
    let mut lines = Vec::new();
    for ((topic, index), damage) in losses {
        let topic = image.topic_name(topic).unwrap_or_default();
        lines.push(format!("{topic}-{index} between offsets {} and {}", damage.start, damage.end - 1));
    }
    lines.sort();
    lines
}

/// Stops the eviction of these records on all replicas.
pub async fn report(host: &impl Host, losses: &Losses) -> Result<(), TieringError> {
    let mut updates = Vec::new();
    for (&(topic, partition), damage) in losses {
        updates.push(DamageUpdate { topic, partition, expected: None, damage: Some(*damage) });
    }
    submit(host, &updates).await
}

pub(super) async fn submit(host: &impl Host, updates: &[DamageUpdate]) -> Result<(), TieringError> {
    for updates in updates.chunks(MAX_UPDATES_PER_COMMAND) {
        host.submit(TieringCommand::SetDamage { updates: updates.to_vec() }).await?;
    }
    Ok(())
}

/// Reports the objects that any work of this broker has failed to read. Call it before each eviction.
pub async fn report_failed_reads(host: &impl Host, status: &Status) -> Result<(), TieringError> {
    let unreadable = status.unreadable_objects();
    let image = host.image();
    let mut losses = Losses::new();

    for (key, ids) in &unreadable {
        if let Some(head) = image.tiering().head(*key).filter(|_| host.has_leases())
            && let Some(damage) = locate(host.objects(), head, |location| ids.contains(&location.object)).await?.damage
        {
            losses.insert(*key, damage);
        }
    }

    report(host, &losses).await?;
    status.forget_unreadable(&unreadable);
    Ok(())
}
