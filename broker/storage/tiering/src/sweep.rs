//! Deletes the objects that nothing references.
//!
//! A head gains only objects of an open generation. So an object that the oldest snapshot does not reach, and whose
//! generation was closed by then, is in no later snapshot and in no head. That stays true however long a sweep pauses.

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use millrace_metadata::tiering::{BucketClaim, Generation, Location, ObjectId};

use crate::error::TieringError;
use crate::format::{CHUNK, DATA_FOLDER, Page, SNAPSHOT_FOLDER, parse_object_name};
use crate::host::Host;
use crate::object_set::ObjectSet;
use crate::objects::Objects;
use crate::settings::Settings;
use crate::snapshots::Snapshot;
use crate::{claim, damage, lease, snapshots};

const CONCURRENT_PAGES: usize = 16;
/// S3's limit for one request.
const DELETE_BATCH: usize = 1_000;

/// What a set of manifests needs.
#[derive(Default)]
struct Marks {
    reachable: ObjectSet,
    /// The pages that are unreadable may reference any object up to this generation.
    unknown_until: Option<Generation>,
    /// The error of one such page.
    damage: Option<TieringError>,
}

impl Marks {
    fn may_need(&self, id: ObjectId) -> bool {
        self.reachable.contains(id) || Some(id.generation) <= self.unknown_until
    }

    /// A page was committed while its generation was open, so the next one is the newest that it can reference.
    fn add_unreadable(&mut self, page: Location, error: TieringError) {
        let generation = page.object.generation;
        let next = Generation { number: generation.number.saturating_add(1), ..generation };
        self.unknown_until = self.unknown_until.max(Some(next));
        self.damage = Some(error);
    }
}

/// Marks the objects of the manifests `roots`. It opens no chunk, because its blocks are in its own object.
async fn mark(objects: &Objects, roots: Vec<Location>) -> Result<Marks, TieringError> {
    let mut marks = Marks::default();
    let mut unread = roots;
    let mut reading = FuturesUnordered::new();

    loop {
        while reading.len() < CONCURRENT_PAGES
            && let Some(location) = unread.pop()
        {
            marks.reachable.insert(location.object);
            reading.push(read_page(objects, location));
        }
        let page = match reading.next().await {
            None => return Ok(marks),
            Some((_, Ok(page))) => page,
            Some((location, Err(error))) if error.unreadable_object().is_some() => {
                marks.add_unreadable(location, error);
                continue;
            }
            Some((_, Err(error))) => return Err(error),
        };

        for location in page.entries.iter().map(|entry| entry.location).chain(page.older_states) {
            marks.reachable.insert(location.object);
        }
        unread.extend(page.entries.iter().filter(|entry| entry.level > CHUNK).map(|entry| entry.location));
    }
}

async fn read_page(objects: &Objects, location: Location) -> (Location, Result<Page, TieringError>) {
    (location, objects.read(location, |bytes| Page::decode(&bytes)).await)
}

/// The outcome of a sweep.
#[derive(Debug, Default)]
pub struct Swept {
    pub deleted_objects: u64,
    /// A page is unreadable, so the objects that it may reference have stayed.
    pub damage: Option<TieringError>,
}

/// Reports the missing objects, and deletes the unused ones.
pub async fn audit_and_run(host: &impl Host, claim: BucketClaim) -> Result<Swept, TieringError> {
    // A copy that was rolled back needs objects that the later snapshots do not reach. In a wrong bucket, everything is missing.
    let checked = lease::check_owner(host, claim).await?;

    if host.has_leases() {
        damage::report(host, &damage::audit_readable(host.objects(), &host.image()).await?.losses).await?;
    }
    if checked.is_disputed {
        return Err(TieringError::Disputed);
    }

    // The bucket may have moved to another server since it was claimed.
    claim::probe_conditions(&*host.objects().bucket).await?;
    run(host.objects(), claim, &host.settings(), host.now_ms()).await
}

/// The caller has checked that the snapshots are of its own history. `now_ms` is wall-clock time.
pub async fn run(
    objects: &Objects,
    claim: BucketClaim,
    settings: &Settings,
    now_ms: i64,
) -> Result<Swept, TieringError> {
    let bucket = &*objects.bucket;
    claim::verify(bucket, claim).await?;
    for folder in [DATA_FOLDER, SNAPSHOT_FOLDER] {
        bucket.remove_interrupted(folder, now_ms - settings.generation_ms()).await?;
    }

    let Some(snapshot) = oldest_snapshot(objects, claim).await? else { return Ok(Swept::default()) };
    let open = snapshot.generation.oldest_open();
    let marks = mark(objects, snapshot.roots).await?;

    let mut batches = bucket
        .list_objects(DATA_FOLDER)
        .try_filter(|name| std::future::ready(is_unused(name, open, &marks)))
        .try_chunks(DELETE_BATCH);
    let mut deleted_objects = 0;
    while let Some(names) = batches.try_next().await.map_err(|error| error.1)? {
        claim::verify(bucket, claim).await?;
        if lease::is_disputed(bucket, claim.generation.incarnation).await? {
            return Err(TieringError::Disputed);
        }

        deleted_objects += names.len() as u64;
        bucket.delete_objects(names).await?;
    }
    Ok(Swept { deleted_objects, damage: marks.damage.clone() })
}

/// `None` if it is of an earlier incarnation. Such a snapshot may follow the one that was restored, so it proves nothing.
async fn oldest_snapshot(objects: &Objects, claim: BucketClaim) -> Result<Option<Snapshot>, TieringError> {
    let mut expired = None;
    loop {
        let oldest = snapshots::list(&*objects.bucket).await?.first().copied();
        let Some(id) = oldest.filter(|id| id.incarnation == claim.generation.incarnation) else { return Ok(None) };

        match snapshots::read(&*objects.bucket, id).await {
            // It has expired since the listing.
            Err(TieringError::Missing(_)) if expired < oldest => expired = oldest,
            read => return read.map(Some),
        }
    }
}

fn is_unused(name: &str, open: Generation, marks: &Marks) -> bool {
    parse_object_name(name).is_some_and(|id| id.generation < open && !marks.may_need(id))
}
