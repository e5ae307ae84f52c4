//! `millrace storage`.

use anyhow::Result;
use millrace_tests::damage::checksums;

use super::ledger::{LARGE_RECORDS, Ledger, TOPIC, label, read};
use super::{TIMEOUT, UNHEALTHY, data, flip, millrace, plan, succeed};

#[test]
fn repair_lists_the_loss_asks_and_keeps_everything_else() -> Result<()> {
    const IN_JOURNAL: usize = LARGE_RECORDS + 2;
    let (mut cluster, mut ledger) = Ledger::start(&plan(1)?)?;
    let (dir, path) = (data(&cluster, 1), cluster.spec(1).data_dir());
    let (code, _, why) = millrace(&cluster, &["storage", "verify", &dir])?;
    assert!(code != 0 && why.contains("stop it first"), "{why}");
    cluster.kill9(1)?;
    assert!(succeed(&cluster, &["storage", "verify", &dir])?.contains("no damage found"));
    flip(&path.join("store/db"), "sst", label(0, 4).as_bytes())?;
    flip(&path.join("store/journal"), "seg", label(0, IN_JOURNAL).as_bytes())?;

    let before = checksums(&path)?;
    let (code, report, _) = millrace(&cluster, &["storage", "verify", &dir])?;
    let lost = ["orders-0: offsets 4-4".to_owned(), format!("orders-0: offsets {IN_JOURNAL}-{IN_JOURNAL}")];
    assert!(code == UNHEALTHY && lost.iter().all(|line| report.contains(line)), "{report}");
    let (code, dump, _) =
        millrace(&cluster, &["storage", "dump", &dir, "--topic", TOPIC, "-p", "0", "--records", "-o", "json"])?;
    assert_eq!((code, dump.lines().count()), (UNHEALTHY, ledger.logs[0].len() - lost.len()));
    assert!(succeed(&cluster, &["storage", "repair", &dir, "--dry-run"])?.contains(&lost[0]));
    let (code, _, why) = millrace(&cluster, &["storage", "repair", &dir])?;
    assert!(code != 0 && why.contains("--yes"), "{why}");
    assert!(checksums(&path)? == before, "a command changed the directory without consent");

    assert!(succeed(&cluster, &["storage", "repair", &dir, "--yes"])?.contains("store.damaged-1"));
    cluster.start_node(1)?;
    let found = cluster.wait("a readable partition", TIMEOUT, |cluster| Ok(read(cluster, 1, 0).ok()))?;
    assert_eq!(ledger.missing_from(&found, 0), [4, IN_JOURNAL as i64]);
    ledger.logs[0] = found;
    ledger.wait_served(&mut cluster)?;
    ledger.write_small(&mut cluster)?;
    cluster.restart(1)?;
    ledger.wait_served(&mut cluster)
}
