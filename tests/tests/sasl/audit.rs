//! Authorization denials are logged with their reason and counted in a metric.

use std::io::Read;
use std::time::Duration;

use millrace_tests::harness::{Broker, free_port, metrics, proc, program, require};
use millrace_tests::raw::{AclRule, Conn, FetchPart, ProducePart, sample_batch};

use crate::sasl::broker::spec;

const TIMEOUT: Duration = Duration::from_secs(60);
const DENIED: i16 = 29;

fn rule(principal: &'static str, operation: i8, permission: i8) -> AclRule {
    AclRule { kind: 2, pattern: 3, name: "orders", principal, host: "*", operation, permission }
}

#[test]
fn denials_are_logged_and_counted() -> anyhow::Result<()> {
    const LINES: usize = 200;
    let (spec, port) = spec()?;
    require::millrace(spec.peer);
    let http = free_port()?;
    let spec = spec
        .set("http.listeners", &format!("127.0.0.1:{http}"))
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;
    let mut admin = Conn::open(broker.port())?;
    for topic in ["orders", "bills"] {
        admin.create_and_wait(topic, 1, &[])?;
    }
    // Allow Read for all users, and deny it for paul.
    admin.create_acls(&[rule("User:*", 3, 3), rule("User:paul", 3, 2)])?;
    proc::wait_for("the ACLs", TIMEOUT, || Ok((admin.count_acls()? == 2).then_some(())))?;

    let mut paul = Conn::open(port)?.log_in("paul", "p=a,ul")?;
    let batch = sample_batch(100, 100);
    for topic in ["bills", "orders"] {
        assert_eq!(paul.produce(&ProducePart { topic, partition: 0, batch: &batch }, -1)?.error, DENIED);
    }
    let part = FetchPart { topic: "orders", partition: 0, offset: 0, max_bytes: 1 << 20 };
    assert_eq!(paul.fetch(&part, 0)?.error, DENIED);
    let log = broker.log_text();
    for words in [
        ["Produce", "Write", "bills", "no ACL matches the resource", "count=1"],
        ["Produce", "Write", "orders", "no ACL allows it", "count=2"],
        ["Fetch", "Read", "orders", "ACL Deny Read for User:paul from * on Literal Topic orders", "count=3"],
    ] {
        let is_it = |line: &str| {
            let same = ["millrace::audit", "denied", "principal=User:paul", "host=127.0.0.1"];
            same.iter().chain(&words).all(|word| line.contains(word))
        };
        assert!(log.lines().any(is_it), "{words:?} is not in {log}");
    }

    for _ in 0..LINES {
        paul.fetch(&part, 0)?;
    }
    let lines = broker.log_text().matches("millrace::audit").count();
    assert!(lines < LINES, "{lines} lines");
    let page = metrics(http)?;
    let count = format!("millrace_authorization_denials_total{{principal=\"User:paul\"}} {}", LINES + 3);
    assert!(page.contains(&count), "{count} is not in {page}");
    broker.stop().map(|_| ())
}

#[test]
fn a_change_that_needs_a_cluster_acl_is_named_when_it_is_denied() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    require::millrace(spec.peer);
    let file = spec.dir.path().join("audit.log");
    let spec = spec
        .set("audit.log.location", &file.display().to_string())
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;

    let mut paul = Conn::open(port)?.log_in("paul", "p=a,ul")?;
    assert!(paul.create_acls(&[rule("User:paul", 3, 3)]).is_err());

    let log = std::fs::read_to_string(&file)?;
    let words = [r#""change""#, "CreateAcls", "Topic:orders", r#""failure""#, "ClusterAuthorizationFailed"];
    assert_eq!(log.lines().filter(|line| words.iter().all(|word| line.contains(word))).count(), 1, "{log}");
    broker.stop().map(drop)
}

#[test]
fn clients_authenticate_while_the_audit_pipe_has_no_reader() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    require::millrace(spec.peer);
    let pipe = spec.dir.path().join("pipe");
    assert!(require::command("mkfifo").arg(&pipe).status()?.success());
    let spec = spec.set("audit.log.location", &pipe.display().to_string()).expect_log("failed to write the audit log");

    let reader = std::fs::File::options().read(true).write(true).open(&pipe)?;
    let broker = Broker::start(&spec)?;
    drop(reader);

    Conn::open(port)?.log_in("paul", "p=a,ul")?;
    broker.wait_for_log("failed to write the audit log")?;
    Conn::open(port)?.log_in("paul", "p=a,ul")?;
    broker.stop().map(drop)
}

#[test]
fn the_audit_file_can_become_a_pipe_that_is_created_again() -> anyhow::Result<()> {
    let (spec, port) = spec()?;
    require::millrace(spec.peer);
    let path = spec.dir.path().join("audit");
    let spec = spec.set("audit.log.location", &path.display().to_string()).expect_log("failed to write the audit log");
    let replace_by_pipe = || {
        let pipe = path.with_extension("new");
        assert!(require::command("mkfifo").arg(&pipe).status()?.success());
        std::fs::rename(pipe, &path)
    };

    let broker = Broker::start(&spec)?;
    replace_by_pipe()?;
    broker.wait_for_log("failed to write the audit log")?;

    for _ in 0..2 {
        let mut reader = std::fs::File::options().read(true).write(true).open(&path)?;
        rustix::io::ioctl_fionbio(&reader, true)?;
        proc::wait_for("a line in the pipe", TIMEOUT, || {
            Conn::open(port)?.log_in("paul", "p=a,ul")?;
            Ok(reader.read(&mut [0]).ok())
        })?;
        replace_by_pipe()?;
    }
    broker.stop().map(drop)
}

#[test]
fn a_deletion_by_filter_logs_each_deleted_acl() -> anyhow::Result<()> {
    let (spec, _) = spec()?;
    require::millrace(spec.peer);
    let path = spec.dir.path().join("audit");
    let spec = spec
        .set("audit.log.location", &path.display().to_string())
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");

    let broker = Broker::start(&spec)?;
    let mut admin = Conn::open(broker.port())?;
    admin.create_acls(&[rule("User:paul", 3, 2), rule("User:paul", 4, 3)])?;
    admin.delete_acls(Some("User:paul"))?;

    let log = std::fs::read_to_string(path)?;
    for acl in ["Literal ACL: Deny Read", "Literal ACL: Allow Write", "Any ACL: Any Any"] {
        assert_eq!(log.lines().filter(|line| line.contains("DeleteAcls") && line.contains(acl)).count(), 1, "{log}");
    }
    broker.stop().map(drop)
}

#[test]
fn a_denial_of_a_malformed_range_is_refused() -> anyhow::Result<()> {
    let (spec, _) = spec()?;
    let spec = spec
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;
    let mut admin = Conn::open(broker.port())?;
    let mut deny = |host| admin.create_acls(&[AclRule { host, ..rule("User:paul", 3, 2) }]);

    for host in ["10.0.0.0/255.255.255.0", "10.0.0/24", "10.0.0.0/33", "10.0.0.0/24 ", "::ffff:10.0.0.0/120", ""] {
        assert!(deny(host).unwrap_err().to_string().contains("error_code: 42"), "{host}");
    }
    for host in ["10.0.0.0/24", "2001:db8::/32", "10.0.0.1", "*"] {
        deny(host)?;
    }

    for (host, is_warned) in [("localhost", true), ("10.0.0.*", true), ("::ffff:10.0.0.2", true), ("10.0.0.2", false)] {
        let mut add = std::process::Command::new(program("millrace"));
        add.args(["-b", &broker.addr(), "acl", "add", "paul", "read", "topic", "orders", "--deny", "--host", host]);
        let done = add.output()?;
        assert!(done.status.success(), "{done:?}");
        assert_eq!(String::from_utf8(done.stderr)?.contains("denies nobody"), is_warned, "{host}");
    }
    broker.stop().map(drop)
}

#[test]
fn requests_continue_while_the_audit_pipe_is_full() -> anyhow::Result<()> {
    /// Several times what a pipe holds.
    const LINES: usize = 1000;
    let (spec, port) = spec()?;
    require::millrace(spec.peer);
    let pipe = spec.dir.path().join("pipe");
    assert!(require::command("mkfifo").arg(&pipe).status()?.success());
    let spec = spec
        .set("audit.log.location", &pipe.display().to_string())
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS")
        .expect_log("failed to write the audit log");

    let _stalled_reader = std::fs::File::options().read(true).write(true).open(&pipe)?;
    let broker = Broker::start(&spec)?;

    let rules: Vec<AclRule> = (0..LINES).map(|_| rule("User:paul", 3, 3)).collect();
    Conn::open(broker.port())?.create_acls(&rules)?;
    Conn::open(port)?.log_in("paul", "p=a,ul")?;
    broker.wait_for_log("failed to write the audit log")?;
    broker.stop().map(drop)
}
