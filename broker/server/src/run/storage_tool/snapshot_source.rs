//! Reads the snapshot that a restore starts from.

use millrace_core::backup::{BodyError, SnapshotBody};
use millrace_metadata::Image;
use millrace_security::encryption::MasterKeys;
use millrace_tiering::TieringError;
use millrace_tiering::bucket::Bucket;
use millrace_tiering::snapshots::{self, SnapshotId};

pub struct Source {
    pub id: SnapshotId,
    pub image: Image,
    pub body: SnapshotBody,
    pub is_encrypted: bool,
    /// The better snapshots, which could not be read.
    pub damaged: Vec<String>,
}

/// The first of `candidates` that is intact. A wrong key or an unreachable bucket is no reason to take an older one.
pub async fn load_first(bucket: &dyn Bucket, candidates: &[SnapshotId], keys: &MasterKeys) -> Result<Source, String> {
    let mut damaged = Vec::new();
    for id in candidates {
        match load(bucket, *id, keys).await? {
            Some(source) => return Ok(Source { damaged, ..source }),
            None => damaged.push(id.to_string()),
        }
    }

    Err(match &damaged[..] {
        [only] => format!("snapshot {only} is damaged, missing or of a later release; choose another with --snapshot"),
        _ => "all snapshots are damaged or of a later release; restore one from the bucket's versions".to_owned(),
    })
}

/// `None` if the snapshot is damaged.
async fn load(bucket: &dyn Bucket, id: SnapshotId, keys: &MasterKeys) -> Result<Option<Source>, String> {
    let snapshot = match snapshots::read(bucket, id).await {
        Err(TieringError::Missing(_) | TieringError::Damaged(_)) => return Ok(None),
        snapshot => snapshot.map_err(|error| error.to_string())?,
    };

    let (body, is_encrypted) = match SnapshotBody::open(&snapshot.body, keys, &id.to_string()) {
        Ok(opened) => opened,
        Err(BodyError::Damaged) => return Ok(None),
        Err(BodyError::Key(error)) => {
            let cause = if keys.current_id().is_some() { format!(", and {error}") } else { String::new() };
            return Err(format!(
                "snapshot {id} is encrypted{cause}; pass the file of secrets.keys.location with --keys"
            ));
        }
    };

    let Some(image) = body.image() else { return Ok(None) };
    let is_valid = !image.cluster_id.is_empty()
        && image.tiering().claim().is_some_and(|claim| claim.generation.incarnation == id.incarnation);
    Ok(is_valid.then_some(Source { id, image, body, is_encrypted, damaged: Vec::new() }))
}
