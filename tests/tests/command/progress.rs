//! Progress display of a reassignment: in a narrow terminal, after Ctrl-C, and when followed again.

use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use regex::Regex;
use serde_json::json;

use crate::command::conventions::Cli;
use crate::command::records::shell;
use crate::command::terminal::CTRL_C;

const COLUMNS: u16 = 60;
const TIMEOUT: Duration = Duration::from_secs(60);

/// All lines that the screen showed, including overwritten ones, without escape sequences or the echo of Ctrl-C.
fn lines(screen: &str) -> Vec<String> {
    let plain = Regex::new(r"\x1b\[[0-9;?]*[A-Za-z]").unwrap().replace_all(screen, "").into_owned();
    plain.replace("^C", "").split(['\r', '\n']).map(str::to_owned).collect()
}

#[test]
fn a_reassignment_continues_after_ctrl_c_and_can_be_followed_again() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap())] };
    let run = |line: &str| shell(home.path(), &cluster.bootstrap(), line);
    run("millrace topic create orders --partitions 1 --replication-factor 1 --config retention.ms=-1");
    run("millrace reassign start orders 0 --replicas 1");
    // Twelve seconds of data at the throttled rate.
    run("head -c 9000000 /dev/urandom | base64 | millrace produce orders");
    let moves = "reassign start orders 0 --replicas 2 --throttle 1";
    let (code, screen) = cli.in_terminal_of_width(COLUMNS, moves, &[("s left", CTRL_C)]);
    assert_eq!(code, 130, "{screen}");
    let shown = lines(&screen);
    let bar = Regex::new(r"^\d+ %, \d+s left *$")?;
    assert!(shown.iter().any(|line| bar.is_match(line)), "{shown:#?}");
    assert!(screen.contains("millrace: interrupted") && screen.contains("Operation 2 continues"), "{screen}");
    // There is an estimate only if a batch arrives while the command measures the rate.
    let estimate =
        |_: &mut Cluster| Ok(Some(cli.json("operation describe 2")).filter(|o| o["expected_end_ms"].is_i64()));
    let output = cluster.wait("an estimate", TIMEOUT, estimate)?;
    assert_eq!(
        (&output["state"], &output["steps"][0]["state"]),
        (&json!("running"), &json!("0 of 1 replica(s) in place"))
    );
    // With one partition, only the byte count gives an estimate.
    let left = output["left_bytes"].as_u64().unwrap_or(0);
    assert!((1..14_000_000).contains(&left), "{output}");
    // Only the target broker knows the remaining bytes.
    cluster.kill9(2)?;
    let output = cli.json("operation describe 2");
    assert_eq!((&output["state"], &output["expected_end_ms"]), (&json!("running"), &json!(null)), "{output}");
    cluster.start_node(2)?;
    // `--follow` waits for completion, and shows the rate if the terminal is wide enough.
    let (code, screen) = cli.in_terminal_of_width(100, "operation describe 2 --follow", &[]);
    assert!(code == 0 && screen.contains("done"), "{code} {screen}");
    let bar = Regex::new(r"^=*>? *0 % of the partitions, .+ MiB/.+ MiB, .+iB/s, \d+s left *$")?;
    let shown = lines(&screen);
    assert!(shown.iter().any(|line| bar.is_match(line) && line.chars().count() <= 100), "{shown:#?}");
    assert_eq!(cli.json("topic describe orders")[0]["partitions"][0]["replicas"], json!([2]));
    // An interrupted benchmark deletes its topic.
    let (code, screen) = cli.in_terminal("bench --seconds 60", &[("left", CTRL_C)]);
    assert!(code == 130 && cli.run("topic list -o name").1 == "orders\n", "{code} {screen}");
    // Tables fit as well.
    let (_, screen) = cli.in_terminal_of_width(COLUMNS, "broker log-dirs", &[]);
    assert!(lines(&screen).iter().all(|line| line.chars().count() <= COLUMNS.into()), "{screen}");
    // A producer reports a missing leader before it times out.
    cluster.kill9(2)?;
    let (settings, cup) = (home.path().join("client.properties"), home.path().join("cup"));
    std::fs::write(&settings, format!("bootstrap.servers={}\ndelivery.timeout.ms=6000\n", cluster.bootstrap()))?;
    std::fs::write(&cup, "a coffee\n")?;
    let args = format!("produce orders {} --command-config {}", cup.display(), settings.display());
    let (code, _, err) = cli.run(&args);
    let output = ["retrying the write for up to 6s", "no leader: partition orders-0", "`millrace doctor`"];
    assert!(code == 1 && output.iter().all(|part| err.contains(part)), "{code} {err}");
    Ok(())
}
