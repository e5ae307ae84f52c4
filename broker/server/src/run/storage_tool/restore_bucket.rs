//! The bucket side of `millrace backup restore URL`.
//!
//! Each node runs it, and all must get the same metadata. The first run therefore stores its choices in the claim of
//! the next incarnation, and every run derives the metadata from that claim. A read-only restore stores nothing, so
//! its runs must name the same snapshot.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::DirBuilder;
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use millrace_admin::storage_tool::{BucketReport, BucketRestore, RestoreReport, RestoreStep};
use millrace_admin::text::list;
use millrace_admin::timestamp::{now_ms, second};
use millrace_config::BucketConfig;
use millrace_controller::export_records;
use millrace_core::storage::layout::RESTORED_METADATA;
use millrace_files::Replacement;
use millrace_metadata::names::is_service_state;
use millrace_metadata::tiering::{BucketClaim, Generation};
use millrace_security::encryption::MasterKeys;
use millrace_state::place_restored_replicas;
use millrace_tiering::bucket;
use millrace_tiering::claim::{self, StoredClaim};
use millrace_tiering::restore::{Inventory, blocked_partitions, unreadable_partitions};
use millrace_tiering::snapshots::SnapshotId;
use millrace_tiering::takeover::SILENT_INTERVALS;
use millrace_tiering::{Objects, PageCache, damage, lease};

use super::snapshot_source::{Source, load_first};

/// A cluster whose last snapshot is younger may still run, however short its upload interval.
const MIN_SILENCE_MS: i64 = 180_000;
const DISPUTED: &str = "Two copies of the cluster have used the bucket. The snapshot is of the one that started first, which may be a clone.";

type Failure = Box<dyn Error>;

/// What the restored cluster may do with the bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Owner,
    ReadOnly,
}

struct Plan {
    /// The incarnation and the claim that the bucket must get first.
    new_claim: Option<(u32, StoredClaim)>,
    metadata: Vec<u8>,
    report: RestoreReport,
}

/// Writes the metadata into `dir`, unless the request only asks for the plan.
pub fn run(dir: &Path, request: &BucketRestore, access: Access, out: &mut impl Write) -> Result<(), Failure> {
    let keys = request.key_file.as_deref().map(MasterKeys::load).transpose()?.unwrap_or_default();
    // Opening it would create the directory.
    if let Some(path) = request.url.strip_prefix("file://").filter(|path| !path.contains('%')) {
        std::fs::metadata(path).map_err(|error| format!("{path}: {error}"))?;
    }

    let config = BucketConfig {
        url: request.url.clone(),
        endpoint: request.endpoint.clone(),
        region: request.region.clone(),
        access_key: None,
        instance_credentials: request.instance_credentials,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(async {
        let objects = Objects { bucket: bucket::open(&config)?, pages: PageCache::new(0) };
        restore(&objects, dir, request, access, &keys).await
    })?;
    Ok(writeln!(out, "{}", serde_json::to_string(&report)?)?)
}

async fn restore(
    objects: &Objects,
    dir: &Path,
    request: &BucketRestore,
    access: Access,
    keys: &MasterKeys,
) -> Result<RestoreReport, Failure> {
    let mut chosen = plan(objects, request, access, keys).await?;
    match (request.step, &chosen.report.snapshot.confirmation) {
        (RestoreStep::Plan, _) => return Ok(chosen.report),
        (RestoreStep::Commit, Some(risk)) => return Err(format!("{risk} Repeat the command.").into()),
        (RestoreStep::Commit, None) | (RestoreStep::CommitConfirmed, _) => {}
    }

    // Before the claim, which a directory that cannot be written must not cause.
    let in_dir = |error: std::io::Error| format!("{}: {error}", dir.display());
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(in_dir)?;
    let mut file = Replacement::private(&dir.join(RESTORED_METADATA)).map_err(in_dir)?;

    if let Some((incarnation, claim)) = &chosen.new_claim {
        claim::create(&*objects.bucket, *incarnation, claim).await?;
        // Another node may have been first, and only now does the old cluster stop deleting snapshots.
        let damaged = std::mem::take(&mut chosen.report.snapshot.damaged_snapshots);
        chosen = plan(objects, request, access, keys).await?;
        chosen.report.snapshot.damaged_snapshots = damaged;
    }
    if chosen.new_claim.is_some() {
        return Err("another restore has claimed the bucket meanwhile; run one with the same flags on all nodes".into());
    }

    file.write_all(&chosen.metadata).and_then(|()| file.commit()).map_err(in_dir)?;
    Ok(chosen.report)
}

async fn plan(objects: &Objects, request: &BucketRestore, access: Access, keys: &MasterKeys) -> Result<Plan, Failure> {
    let bucket = &*objects.bucket;
    let inventory = Inventory::read(bucket).await?.filter(|inventory| !inventory.snapshots.is_empty());
    let inventory =
        inventory.ok_or("the bucket has no snapshot; pass the cluster's rsm.config.url, with its prefix")?;
    let wanted = request.snapshot.as_deref().map(|name| find(&inventory, name)).transpose()?;
    let brokers = request.brokers.as_ref();

    let read_only = access == Access::ReadOnly;
    let earlier = inventory.unfinished_restore().filter(|(claim, origin)| {
        !read_only
            && wanted.is_none_or(|wanted| wanted == *origin)
            && brokers.is_none_or(|brokers| *brokers == claim.brokers)
    });
    let pinned = earlier.map(|(_, origin)| origin).or(wanted);
    let candidates = pinned.map_or_else(|| inventory.by_preference(), |id| vec![id]);
    if let (None, Some(abandoned)) = (candidates.first(), inventory.snapshots.last()) {
        return Err(format!(
            "the bucket's owner has written no snapshot; --snapshot {abandoned} restores the history that it replaced"
        )
        .into());
    }
    let source = load_first(bucket, &candidates, keys).await?;

    let (incarnation, claim) = match earlier {
        Some((claim, _)) => (inventory.incarnation, claim.clone()),
        None => {
            let incarnation = inventory.incarnation.checked_add(1).ok_or("the bucket has an invalid claim")?;
            (incarnation, new_claim(&source, brokers))
        }
    };
    if claim.brokers.is_empty() {
        return Err("the snapshot names no broker; pass the ids of the new ones with --brokers".into());
    }

    if read_only && claim.brokers.len() > 1 && wanted.is_none() && request.step != RestoreStep::Plan {
        return Err(format!("all nodes need the same snapshot; pass --snapshot {} on each", source.id).into());
    }

    let own = if read_only {
        BucketClaim { is_rolled_back: true, ..source.image.tiering().claim().ok_or("the snapshot has no claim")? }
    } else {
        let generation = Generation { incarnation, number: 1 };
        BucketClaim { generation, token: claim.token, opened_ms: claim.restored_ms, is_rolled_back: false }
    };
    let restored = place_restored_replicas(&source.image, &claim.brokers, own);
    let metadata = export_records(restored.records.into_iter()).map_err(|error| error.message)?;

    let mut offline = BTreeSet::from_iter(unreadable_partitions(objects, &source.image).await?);
    let mut missing_records = Vec::new();
    let mut denial = None;
    if request.step == RestoreStep::Plan {
        let damage::Audit { losses, denied } = damage::audit_readable(objects, &source.image).await?;
        denial =
            denied.map(|error| format!("The server denies an index page, so its records may be unreadable: {error}."));
        missing_records = damage::describe(&source.image, &losses);
        offline.extend(blocked_partitions(&source.image, &losses));
    }

    let needs_claim = earlier.is_none() && !read_only;
    let is_disputed = lease::is_disputed(bucket, source.id.incarnation).await?;
    let risks =
        is_disputed.then(|| DISPUTED.to_owned()).into_iter().chain(denial.clone()).chain(risk(&inventory, &source));
    let snapshot = BucketReport {
        brokers: claim.brokers.clone(),
        changes: restored.changes.into_iter().chain(denial).collect(),
        unreadable_partitions: Vec::from_iter(offline),
        confirmation: if needs_claim { risks.reduce(|first, second| format!("{first} {second}")) } else { None },
        ..describe(&inventory, source)
    };
    let report = RestoreReport { snapshot, read_only, missing_records };
    Ok(Plan { new_claim: needs_claim.then_some((incarnation, claim)), metadata, report })
}

fn find(inventory: &Inventory, name: &str) -> Result<SnapshotId, String> {
    let found = SnapshotId::parse(name).filter(|id| inventory.snapshots.contains(id));
    found.ok_or_else(|| format!("the bucket has no snapshot {name}; `--dry-run -o json` without --snapshot lists all"))
}

fn new_claim(source: &Source, brokers: Option<&BTreeSet<i32>>) -> StoredClaim {
    StoredClaim {
        cluster_id: source.image.cluster_id.to_string(),
        token: rand::random(),
        snapshot: Some(source.id.to_string()),
        brokers: brokers.cloned().unwrap_or_else(|| source.image.brokers().map(|broker| broker.id).collect()),
        restored_ms: now_ms(),
    }
}

/// Whom a new claim may take the bucket from.
fn risk(inventory: &Inventory, source: &Source) -> Option<String> {
    if let Some((claim, origin)) = inventory.unfinished_restore() {
        return Some(format!(
            "An earlier restore chose snapshot {origin} and the brokers {}. The nodes that it filled must be restored again.",
            list(&claim.brokers)
        ));
    }

    let written_ms = inventory.snapshots.iter().map(|id| id.time_ms).max()?;
    let silence_ms = source.body.upload_interval_ms.saturating_mul(SILENT_INTERVALS).max(MIN_SILENCE_MS);
    (now_ms() - written_ms < silence_ms).then(|| {
        format!(
            "A cluster wrote to the bucket at {}, and may still run. After the restore it can no longer upload, and it loses all records that it has evicted. --read-only leaves it unharmed.",
            second(written_ms)
        )
    })
}

fn describe(inventory: &Inventory, source: Source) -> BucketReport {
    let Source { id, image, body, is_encrypted, damaged } = source;
    let (tiered, others): (Vec<_>, Vec<_>) =
        image.topics().map(|topic| topic.name.to_string()).partition(|topic| image.is_uploaded(topic));
    let newest = inventory
        .snapshots
        .last()
        .filter(|newest| newest.is_partial && **newest > id && newest.incarnation == inventory.incarnation);

    BucketReport {
        cluster_id: image.cluster_id.to_string(),
        snapshot: id.to_string(),
        snapshot_ms: id.time_ms,
        partial: id.is_partial,
        encrypted: is_encrypted,
        topics: tiered.into_iter().filter(|topic| !is_service_state(topic)).collect(),
        empty_topics: others,
        incomplete_partitions: body.incomplete,
        lost_credentials: body.omitted,
        damaged_snapshots: damaged,
        newer_snapshot: newest.map(ToString::to_string),
        newer_snapshot_ms: newest.map(|newest| newest.time_ms),
        snapshots: inventory.snapshots.iter().map(ToString::to_string).collect(),
        ..BucketReport::default()
    }
}
