//! The pause of commits for a snapshot is short, and yields to a backup.

use anyhow::Result;
use millrace_wire::extensions::backup_action::{PAUSE, PREPARE, RESUME, SNAPSHOT};
use millrace_wire::extensions::{BACKUP_PAUSE_MS_MAX, BackupRequest, TieringCutRequest};

use super::{Bucket, TIERED, append};
use crate::transactions::producer;

#[test]
fn snapshots_do_not_end_the_pause_of_a_backup() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut cluster = bucket.start(&bucket.plan(1))?;
    cluster.create_topic("orders", 1, 1, &[TIERED])?;
    producer(&cluster, "first", "60000")?;

    let mut conn = cluster.connect_long_timeout(1)?;
    let mut step = |action| {
        let request = BackupRequest { action, snapshot: 7, max_pause_ms: BACKUP_PAUSE_MS_MAX, ..Default::default() };
        conn.request(0, &request).map(|response| response.error_code)
    };
    assert_eq!((step(PREPARE)?, step(PAUSE)?), (0, 0));
    bucket.wait_for_snapshot(&mut cluster, "-partial")?;
    assert_eq!((step(SNAPSHOT)?, step(RESUME)?), (0, 0));
    bucket.wait_for_whole_snapshot(&mut cluster)
}

#[test]
fn an_abandoned_pause_ends_by_itself_and_spoils_its_cut() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut cluster = bucket.start(&bucket.plan(1))?;
    cluster.create_topic("orders", 1, 1, &[TIERED])?;

    let mut conn = cluster.connect_long_timeout(1)?;
    let mut step = |pause_ms| {
        let request = TieringCutRequest { id: 7, pause_ms, is_paused: true, ..Default::default() };
        conn.request(0, &request).map(|response| response.error_message.unwrap_or_default())
    };
    assert!(step(1_001)?.contains("choose 0 to 1000"));
    assert_eq!(step(250)?, "");
    append(&mut cluster, "orders")?;
    assert!(step(0)?.contains("commits resumed"));
    Ok(())
}
