//! Writes a snapshot of the metadata to the bucket each upload interval.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use millrace_tiering::snapshots::{self, Snapshot};
use millrace_tiering::{Activity, TieringError, claim};
use tokio::time::sleep;

use super::context::Context;

pub async fn run(cx: Context) {
    loop {
        sleep(cx.upload_interval()).await;
        if cx.maintains_bucket() {
            let result = cx.run(write).await;
            cx.tiering.status.record(Activity::Snapshot, &result, cx.now_ms());
        }
    }
}

async fn write(cx: &Context) -> Result<(), TieringError> {
    let bucket = &*cx.tiering.objects.bucket;
    let image = cx.broker.image();
    let now_ms = cx.now_ms();
    let Some((claim, snapshot)) = image.tiering().claim().zip(Snapshot::of(&image, Bytes::new())) else {
        return Ok(());
    };

    claim::verify(bucket, claim).await?;
    let id = snapshots::write(bucket, &snapshot, image.index, now_ms).await?;
    cx.tiering.snapshot_ms.store(now_ms, Ordering::Relaxed);
    snapshots::expire(bucket, id, &cx.tiering.settings()).await
}
