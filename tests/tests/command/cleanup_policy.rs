//! A new `cleanup.policy` needs confirmation exactly where it deletes keyless records or a key's only value.

use std::net::Ipv4Addr;

use anyhow::Result;
use millrace_tests::harness::{Broker, Peer, Spec, free_port, http_exchange};

use super::records::{command, shell};

const KEYLESS: &str = "records without a key";
const ONLY_VALUE: &str = "a key's only value";

fn run(broker: &Broker, line: &str) -> String {
    shell(broker.spec.dir.path(), &broker.addr(), line)
}

fn assert_asks(broker: &Broker, args: &str, loss: &str) {
    let output = command(broker.spec.dir.path(), &broker.addr(), &format!("millrace {args}")).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && message.contains(loss), "{args}: {output:?}");
    assert!(!message.contains("check") && !message.contains("harmless"), "{args}: {message}");
    assert!(run(broker, &format!("millrace {args} --dry-run")).contains(loss), "{args}");
}

#[test]
fn compaction_of_keyless_records_is_confirmed_at_every_level() -> Result<()> {
    let port = free_port()?;
    let broker = Broker::start(&Spec::new(Peer::Millrace)?.set("http.listeners", &format!("127.0.0.1:{port}")))?;
    run(
        &broker,
        "millrace topic create logs -p 2; millrace topic create harmless; echo k:v | millrace produce harmless -K :",
    );
    run(&broker, "seq -f k:%01000g 3000 | millrace produce logs -K : -p 1; echo v | millrace produce logs -p 1");
    run(&broker, "millrace configuration create c -c log.cleanup.policy=compact");
    for args in [
        "topic alter logs -c cleanup.policy=compact",
        "config set topic logs cleanup.policy=compact,delete",
        "config set cluster log.cleanup.policy=compact",
        "config set broker 0 log.cleanup.policy=compact",
        "configuration apply c",
    ] {
        assert_asks(&broker, args, KEYLESS);
    }

    let post = |topic: &str| {
        let headers = "content-type: application/x-www-form-urlencoded\r\norigin: http://localhost\r\n";
        let form = format!("name={topic}&key=cleanup.policy&value=compact");
        http_exchange((Ipv4Addr::LOCALHOST, port).into(), "POST /console/alter-topic HTTP/1.1", headers, &form)
    };
    let refused = post("logs")?.2;
    assert!(refused.contains(KEYLESS), "{refused}");
    assert!(post("harmless")?.0 < 400);

    run(
        &broker,
        "millrace topic alter logs -c cleanup.policy=delete; millrace config set cluster log.cleanup.policy=compact",
    );
    assert_asks(&broker, "config unset topic logs cleanup.policy", KEYLESS);
    run(&broker, "millrace config unset topic logs cleanup.policy --yes");
    Ok(())
}

#[test]
fn retention_of_a_compacted_topic_is_confirmed_at_every_level() -> Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?.set("log.cleanup.policy", "compact"))?;
    run(
        &broker,
        "millrace topic create table; millrace topic create harmless-empty; millrace topic create harmless -c retention.ms=-1",
    );
    run(&broker, "for topic in table harmless; do echo k:v | millrace produce $topic -K :; done");
    run(&broker, "millrace configuration create c -c log.cleanup.policy=delete");
    for args in [
        "topic alter table -c cleanup.policy=delete",
        "config set topic table cleanup.policy=compact,delete",
        "config set cluster log.cleanup.policy=delete",
        "configuration apply c",
    ] {
        assert_asks(&broker, args, ONLY_VALUE);
    }

    run(&broker, "millrace topic alter table -c cleanup.policy=compact; millrace configuration apply c");
    assert_asks(&broker, "topic alter table --delete-config cleanup.policy", ONLY_VALUE);
    run(&broker, "millrace topic alter table -c cleanup.policy=delete -c retention.ms=-1");
    run(&broker, "millrace topic create logs; echo v | millrace produce logs");
    assert_asks(&broker, "configuration rollback", KEYLESS);
    assert_asks(&broker, "config unset cluster log.cleanup.policy", KEYLESS);
    run(&broker, "millrace configuration rollback --yes");
    Ok(())
}
