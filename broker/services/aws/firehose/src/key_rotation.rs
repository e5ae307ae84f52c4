//! Reloads the key file, and encrypts the destinations' secrets with its current key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_delivery::failure::{Failure, blocking};
use millrace_frontend::cluster::{parse, put};
use millrace_metadata::document::Document;
use millrace_security::encryption::MasterKeys;

use crate::documents::{DeliveryStream, STREAMS};
use crate::service::Firehose;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped. Without a key file, it returns at once.
pub async fn rotate_keys(firehose: Arc<Firehose>) {
    let Some(path) = &firehose.outbound.settings.key_file else { return };
    let mut last_error = None;
    // For each document, the version and the key id that need no further work.
    let mut settled = BTreeMap::new();

    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let path = path.clone();
        let Ok(loaded) = blocking(move || MasterKeys::load(&path)).await else { return };
        let error = loaded.map(|keys| *firehose.keys.write() = keys).err();
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::warn!(%error, "failed to reload the master keys; the previous ones stay in use");
        }
        last_error = error;

        let image = firehose.cluster.image();
        let key_id = firehose.keys.read().current_id().map(str::to_owned);
        let before = std::mem::take(&mut settled);
        // One broker decides for each stream, so that brokers with different files do not undo each other's work.
        let owned = firehose.stats().into_iter().filter(|(_, stats)| stats.is_owner.load(Ordering::Relaxed));
        for (name, _) in owned.filter(|_| firehose.may_encrypt()) {
            let Some(document) = image.documents().get(&format!("{STREAMS}{name}")) else { continue };
            let state = (document.version, key_id.clone());

            // The delivery itself reports a missing key.
            if before.get(&name) == Some(&state) || encrypt_again(&firehose, document).await.is_ok() {
                settled.insert(name, state);
            }
        }
    }
}

async fn encrypt_again(firehose: &Firehose, document: &Document) -> Result<(), Failure> {
    let mut stream: DeliveryStream = parse(document)?;
    if !stream.destination.needs_encryption(&firehose.keys.read()) {
        return Ok(());
    }

    let destination = firehose.decrypt(&stream.destination, &stream.id)?;
    stream.destination = firehose.encrypt(&destination, &stream.id).map_err(Failure::internal)?;
    firehose.cluster.alter(vec![put(&document.key, document.version, &stream)?]).await?;

    tracing::info!(stream = stream.name, "encrypted the secrets of a delivery stream with the current master key");
    Ok(())
}
