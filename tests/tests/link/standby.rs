//! The commands of `docs/disaster-recovery.md` for a return to the first cluster, and for restoring its standby.

use millrace_tests::harness::repo_root;

use super::fixture::*;
use super::*;

/// Runs and confirms the commands of one block of that section.
fn run_block(pair: &Pair, index: usize) -> Result<()> {
    let page = std::fs::read_to_string(repo_root().join("docs/disaster-recovery.md"))?;
    let (_, section) = page.split_once("## Return, and restore the standby").context("no section")?;
    let block = section.split("```sh\n").nth(index + 1).context("no block")?;

    for line in block.lines().take_while(|line| *line != "```") {
        let (address, words) = line.trim_start_matches("millrace -b ").split_once(' ').context("no command")?;
        let cluster = if address == "first:9092" { &pair.source } else { &pair.target };
        let words =
            words.replace("first:9092", &pair.source.bootstrap()).replace("second:9092", &pair.target.bootstrap());
        let confirmation = if words.contains("delete") || words.contains("remove") { " --yes" } else { "" };
        run(cluster, &format!("{words}{confirmation}"))?;
    }
    Ok(())
}

#[test]
fn after_a_return_the_standby_follows_records_offsets_and_revocations_again() -> Result<()> {
    let mut pair = Pair::start(&guarded(), &guarded())?;
    fill(&mut pair.source, &["orders"])?;
    run(&pair.source, "acl add alice read topic orders")?;
    commit(&pair.source, "billing", "orders", 10)?;
    let link = pair.link(&["--acls"])?;
    wait_for_offset(&pair.target, "billing", "orders", 10)?;

    pair.source.kill9(1)?;
    link.run(&["promote", "--force", "--yes"])?;
    append(&pair.target, "orders")?;
    commit(&pair.target, "billing", "orders", 150)?;

    pair.source.start_node(1)?;
    run_block(&pair, 0)?;
    run(&pair.source, "link promote back --yes")?;
    assert_eq!(committed(&pair.source, "billing", "orders")?, Some(150));
    append(&pair.source, "orders")?;
    commit(&pair.source, "billing", "orders", 250)?;

    run_block(&pair, 1)?;
    assert_eq!(pair.wait_for_copy("orders")?.len(), 300);
    wait_for_offset(&pair.target, "billing", "orders", 250)?;
    wait_for_output(&pair.target, "acl list", "alice")?;
    run(&pair.source, "acl remove --principal alice --yes")?;
    until("the revocation", || Ok(!run(&pair.target, "acl list")?.contains("alice")))
}
