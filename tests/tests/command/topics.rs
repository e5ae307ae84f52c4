//! `millrace topic`: several names, patterns and sizes. `PEER=kafka` validates the tests.

use millrace_tests::harness::{Broker, Peer, Spec};
use millrace_tests::raw::{Batch, Conn};
use serde_json::json;

use crate::command::conventions::Cli;
use crate::command::groups::write;

#[test]
fn topics_are_created_together_and_listed_with_their_sizes() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let cli = Cli { home: broker.spec.dir.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let created = cli.json("topic create orders orders-eu-old aba -p 2 -c retention.ms=-1");
    assert_eq!(created.as_array().map(Vec::len), Some(3));
    assert_eq!(cli.run("topic create orders aba").0, 1);
    assert_eq!(cli.run("topic create orders payments").0, 5);
    for (patterns, expected) in [
        ("orders", "orders\n"),
        ("orders*", "orders\norders-eu-old\n"),
        ("*-eu-* *ts", "orders-eu-old\npayments\n"),
        ("ab*ba", ""),
    ] {
        assert_eq!(cli.run(&format!("topic list {patterns} -o name")).1, expected, "{patterns}");
    }

    write(&mut Conn::open(broker.port())?, "orders", 5)?;
    let bytes = 5 * Batch::of_values([&b"x"[..]], 0).encode().len();
    let listed = &cli.json("topic list orders")[0];
    assert_eq!((&listed["records"], &listed["bytes"]), (&json!(5), &json!(bytes)));
    cli.json("topic trim orders --before 2 --yes");
    let first = &cli.json("topic describe orders")[0]["partitions"][0];
    assert_eq!(["begin", "end", "records"].map(|field| first[field].as_i64()), [2, 5, 3].map(Some));
    broker.stop().map(drop)
}
