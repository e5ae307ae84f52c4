//! A leader reads its damaged offsets again. Only that makes the damage shrink.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_log::PartitionKey;
use millrace_metadata::tiering::{Damage, DamageUpdate, RemoteHead};
use millrace_replica::ReplicaManager;

use super::locate::{root_entry, submit};
use crate::cursor::Cursor;
use crate::error::{Cause, TieringError};
use crate::format::{CHUNK, Entry};
use crate::host::Host;
use crate::objects::{Objects, PageCache};
use crate::status::{Activity, Status};
use crate::upload::Uploader;

/// Damage that the leader cannot repair is read again after this many upload intervals, or once it changes.
const RETRY_INTERVALS: i64 = 10;

#[derive(Debug, Default)]
pub struct Verifier {
    /// The damage and log start offset at the last attempt, and its wall-clock time.
    unrepairable: BTreeMap<PartitionKey, (Damage, i64, i64)>,
}

/// A page, chunk or shared block.
struct Unreadable {
    entry: Entry,
    error: TieringError,
}

/// The damage that is left.
struct Remaining {
    damage: Damage,
    error: TieringError,
    /// The offsets to upload again.
    repair: Option<Range<i64>>,
}

impl Verifier {
    /// Verifies the damaged partitions that this broker leads, and asks the next round for their repair.
    pub async fn run(
        &mut self,
        host: &impl Host,
        replicas: &ReplicaManager,
        uploader: &Uploader,
        status: &Status,
    ) -> Result<(), TieringError> {
        let image = host.image();
        let settings = host.settings();
        let uncached = Objects { bucket: host.objects().bucket.clone(), pages: PageCache::new(0) };
        self.unrepairable.retain(|key, (damage, start, read_ms)| {
            image.tiering().damage(*key) == Some(*damage)
                && image.tiering().head(*key).is_some_and(|head| head.start == *start)
                && !settings.has_elapsed(
                    settings.upload_interval_ms.saturating_mul(RETRY_INTERVALS),
                    *read_ms,
                    host.now_ms(),
                )
        });

        for (&key, &known) in image.tiering().damaged() {
            let Ok(partition) = replicas.partition_by_id(&key.0, key.1) else { continue };
            let Some(head) = host.image().tiering().head(key).cloned() else { continue };
            if !partition.is_leader() || self.unrepairable.contains_key(&key) {
                continue;
            }

            let remaining = match verify(&uncached, &head, known, partition.local_start_offset()).await {
                // One object must not delay the repair of the other partitions.
                Err(error) => {
                    status.fail(Activity::Verification(key), &error, host.now_ms());
                    continue;
                }
                Ok(remaining) => remaining,
            };
            let damage = remaining.as_ref().map(|remaining| remaining.damage);
            if damage != Some(known) {
                submit(host, &[DamageUpdate { topic: key.0, partition: key.1, expected: Some(known), damage }]).await?;
            }

            let Some(remaining) = remaining else {
                status.clear(Activity::Verification(key));
                continue;
            };
            let error = TieringError::Unreadable { damage: remaining.damage, cause: Box::new(remaining.error) };
            status.fail(Activity::Verification(key), &error, host.now_ms());
            match remaining.repair {
                Some(offsets) => uploader.request_repair(key, offsets),
                None => _ = self.unrepairable.insert(key, (remaining.damage, head.start, host.now_ms())),
            }
        }
        Ok(())
    }
}

/// Skips the evicted records after the first unreadable one, because nothing can be done for them.
async fn verify(
    objects: &Objects,
    head: &RemoteHead,
    known: Damage,
    local_start: i64,
) -> Result<Option<Remaining>, TieringError> {
    let first = first_unreadable(objects, head, known.start.max(head.start)..known.end).await?;
    let Some(Unreadable { mut entry, error }) = first else { return Ok(None) };
    let start = entry.start.max(head.start);

    // The cache may still have a lost root, and the repair then writes it again.
    while entry.start.max(head.start) < local_start && head.root != Some(entry.location) {
        let end = entry.end.max(local_start.min(known.end));
        match first_unreadable(objects, head, end..known.end).await? {
            Some(next) => entry = next.entry,
            None => return Ok(Some(Remaining { damage: Damage { start, end }, error, repair: None })),
        }
    }

    let end = known.end.max(entry.end);
    Ok(Some(Remaining { damage: Damage { start, end }, error, repair: Some(entry.start..end) }))
}

async fn first_unreadable(
    objects: &Objects,
    head: &RemoteHead,
    offsets: Range<i64>,
) -> Result<Option<Unreadable>, TieringError> {
    let Some(root) = head.root.filter(|_| !offsets.is_empty()) else { return Ok(None) };
    let mut cursor = Cursor::new(&[root_entry(root, head.start, head.end)]);

    while let Some(entry) = cursor.next_entry(offsets.start).filter(|entry| entry.start < offsets.end) {
        let read = if entry.level > CHUNK {
            cursor.open(objects, entry).await
        } else {
            read_blocks(objects, entry, offsets.start).await
        };
        match read {
            // The objects of a repair would probably be denied like this recent one.
            Err(error @ TieringError::DeniedObject { .. }) if entry.location == root => return Err(error),
            Err(error) if error.cause() == Some(Cause::Damage) => return Ok(Some(Unreadable { entry, error })),
            read => read?,
        }
    }
    Ok(None)
}

async fn read_blocks(objects: &Objects, part: Entry, from: i64) -> Result<(), TieringError> {
    let mut cursor = Cursor::new(&[part]);
    while let Some(block) = cursor.next_block(objects, from).await? {
        objects.block(block.location).await?;
    }
    Ok(())
}
