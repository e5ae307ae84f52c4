//! CLI conventions: exit codes, stdout and stderr, confirmation of destructive commands, and contexts. `PEER=kafka`
//! validates the tests.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use millrace_tests::harness::{Broker, Peer, Spec, free_port, program};
use millrace_tests::raw::AclRule;

use crate::command::{PLAIN, terminal, user};

/// Runs `millrace` with a home directory and only the given environment variables.
pub struct Cli<'a> {
    pub home: &'a Path,
    pub env: Vec<(&'static str, String)>,
}

impl Cli<'_> {
    /// Runs a command that must succeed, and parses its JSON output.
    pub fn json(&self, args: &str) -> serde_json::Value {
        let (code, out, err) = self.run(&format!("{args} -o json"));
        assert!(code == 0, "{args}: {code}\n{out}{err}");
        serde_json::from_str(&out).unwrap()
    }

    fn output(&self, args: &str) -> Output {
        self.command(args).stdin(Stdio::null()).output().unwrap()
    }

    /// Returns the exit code, stdout and stderr.
    pub fn run(&self, args: &str) -> (i32, String, String) {
        let done = self.output(args);
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        (done.status.code().unwrap_or(-1), text(done.stdout), text(done.stderr))
    }

    /// Runs in a pseudo-terminal and replies to each prompt. Returns the exit code and the screen output.
    pub fn in_terminal(&self, args: &str, dialog: &[(&str, &str)]) -> (i32, String) {
        self.in_terminal_of_width(80, args, dialog)
    }

    /// Like `in_terminal`, with a given width.
    pub fn in_terminal_of_width(&self, columns: u16, args: &str, dialog: &[(&str, &str)]) -> (i32, String) {
        terminal::run(&self.command(args), columns, dialog).unwrap()
    }

    fn command(&self, args: &str) -> Command {
        let mut command = Command::new(program("millrace"));
        command.args(args.split(' ')).env_clear().env("HOME", self.home).current_dir(self.home);
        command.envs(self.env.iter().map(|(key, value)| (key, value)));
        command
    }
}

#[test]
fn exit_codes_and_streams() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let (code, out, err) = cli.run("topic create orders --partitions 2");
    assert_eq!((code, err.as_str()), (0, ""));
    assert_eq!(out, "topic orders created: 2 partition(s), 1 replica(s) each\n");
    let nobody = format!("127.0.0.1:{}", free_port()?);
    // Arguments, exit code and expected text on stderr.
    let refused = [
        ("topic describe nothing".to_owned(), 1, "UNKNOWN_TOPIC_OR_PARTITION"),
        ("topic create orders".to_owned(), 1, "TOPIC_ALREADY_EXISTS"),
        ("topic lst".to_owned(), 2, "list"),
        ("topic delete orders".to_owned(), 2, "--yes"),
        ("topic list --context nowhere".to_owned(), 2, "millrace context add"),
        (format!("topic list --bootstrap-server {nobody}"), 3, "--bootstrap-server"),
    ];
    for (args, expected, part) in refused {
        let (code, out, err) = cli.run(&args);
        assert!(code == expected && out.is_empty() && err.contains(part), "{args}: {code}\n{out}{err}");
    }
    let (_, names, _) = cli.run("topic list -o name");
    assert_eq!(names, "orders\n");
    broker.stop().map(|_| ())
}

#[test]
fn authentication_and_authorization_failures_have_their_own_exit_code() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let login = format!("127.0.0.1:{}", free_port()?);
    let spec = spec
        .clone()
        .set("listeners", &format!("PLAINTEXT://{},SASL_PLAINTEXT://{login}", spec.addr()))
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", &format!("{PLAIN} required user_paul=\"secret\";"))
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;
    let mut conn = millrace_tests::raw::Conn::connect(spec.socket())?;
    let (all, describe) = (2, 8);
    let rule = |name, operation| AclRule {
        kind: 2,
        pattern: 3,
        name,
        principal: "User:paul",
        host: "*",
        operation,
        permission: 3,
    };
    conn.create_acls(&[rule("mine", all), rule("theirs", describe)])?;
    let home = tempfile::tempdir()?;
    std::fs::write(home.path().join("paul"), user("SASL_PLAINTEXT", "PLAIN", ("paul", "secret")))?;
    std::fs::write(home.path().join("thief"), user("SASL_PLAINTEXT", "PLAIN", ("paul", "guess")))?;
    let root = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    for topic in ["mine", "theirs"] {
        assert_eq!(root.run(&format!("topic create {topic}")).0, 0);
    }
    let paul = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", login)] };
    let (code, _, err) = paul.run("--command-config thief topic list");
    assert!(code == 4 && err.contains("Correct the user"), "{code} {err}");
    // Partial success prints the deleted topic's name and the other topic's error.
    let (code, out, err) = paul.run("--command-config paul topic delete mine theirs --yes -o name");
    assert_eq!((code, out.as_str()), (5, "mine\n"), "{err}");
    assert!(err.contains("topic theirs") && err.contains("TOPIC_AUTHORIZATION_FAILED"), "{err}");
    let (code, out, _) = paul.run("--command-config paul topic delete theirs --yes -o name");
    assert_eq!((code, out.as_str()), (4, ""));
    // Dry runs check permissions even if the request has no validate-only flag.
    let (code, out, err) = paul.run("--command-config paul leader elect mine --dry-run");
    assert!(code == 4 && out.is_empty() && err.contains("CLUSTER_AUTHORIZATION_FAILED"), "{code} {out}{err}");
    broker.stop().map(|_| ())
}

#[test]
fn destructive_commands_show_the_loss_and_ask_for_confirmation() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    assert_eq!(cli.run("topic create orders").0, 0);
    // Input typed before the prompt does not confirm.
    let (code, screen) = cli.in_terminal("topic delete orders", &[("", "yes\n"), ("Continue?", "n\n")]);
    assert!(code == 1 && screen.contains("orders: 1 partition(s), 0 record(s)"), "{code} {screen}");
    assert_eq!(cli.run("topic list -o name").1, "orders\n");
    let (code, screen) = cli.in_terminal("topic delete orders", &[("Continue?", "yes\n")]);
    assert!(code == 0 && screen.contains("topic orders deleted"), "{code} {screen}");
    // Color needs a terminal, and can be disabled.
    assert_eq!(cli.run("topic create orders").0, 0);
    assert!(cli.in_terminal("topic list", &[]).1.contains("\u{1b}["));
    assert!(!cli.in_terminal("topic list --no-color", &[]).1.contains("\u{1b}["));
    assert!(!cli.run("topic list").1.contains('\u{1b}'));
    let mut no_color = Cli { home: home.path(), env: cli.env.clone() };
    no_color.env.push(("NO_COLOR", "1".to_owned()));
    assert!(!no_color.in_terminal("topic list", &[]).1.contains("\u{1b}["));
    broker.stop().map(|_| ())
}

#[test]
fn contexts_select_the_cluster() -> anyhow::Result<()> {
    let brokers = [Broker::start(&Spec::new(Peer::Millrace)?)?, Broker::start(&Spec::new(Peer::Millrace)?)?];
    let home = tempfile::tempdir()?;
    let mut cli = Cli { home: home.path(), env: Vec::new() };
    for (broker, name) in brokers.iter().zip(["one", "two"]) {
        assert_eq!(cli.run(&format!("topic create {name} -b {}", broker.addr())).0, 0);
        assert_eq!(cli.run(&format!("context add {name} -b {}", broker.addr())).0, 0);
    }
    let file = home.path().join(".config/millrace/contexts.yaml");
    assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    let topics = |cli: &Cli<'_>, args: &str| {
        let (code, out, err) = cli.run(&format!("topic list -o name{args}"));
        assert_eq!(code, 0, "{args}: {err}");
        out
    };
    // The first context is current until another is selected.
    assert_eq!(topics(&cli, ""), "one\n");
    assert_eq!(topics(&cli, " --context two"), "two\n");
    assert_eq!(cli.run("context use two").0, 0);
    assert_eq!(topics(&cli, ""), "two\n");
    // The environment overrides the current context, and flags override both.
    cli.env = vec![("MILLRACE_CONTEXT", "one".to_owned())];
    assert_eq!(topics(&cli, ""), "one\n");
    cli.env = vec![("MILLRACE_BOOTSTRAP_SERVER", brokers[0].addr())];
    assert_eq!(topics(&cli, ""), "one\n");
    assert_eq!(topics(&cli, " --context two"), "two\n");
    assert_eq!(topics(&cli, &format!(" -b {}", brokers[1].addr())), "two\n");
    // A context's credentials are not sent to an address given on the command line.
    cli.env.clear();
    let secret = format!("context add two --replace -b {} -c security.protocol=SSL", brokers[1].addr());
    assert_eq!(cli.run(&secret).0, 0);
    assert_eq!(topics(&cli, &format!(" -b {}", brokers[0].addr())), "one\n");
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644))?;
    let (code, _, err) = cli.run("topic list");
    assert!(code == 1 && err.contains("chmod 600"), "{code} {err}");
    brokers.into_iter().try_for_each(|broker| broker.stop().map(|_| ()))
}
