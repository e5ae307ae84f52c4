//! A denial names the ACLs that the subcommand needs, and users are warned before they lock themselves out.

use regex::Regex;

use crate::command::conventions::Cli;
use crate::command::user;
use crate::command::users_and_acls::secured_broker;

/// In an order in which each succeeds.
const COMMANDS: [&str; 29] = [
    "topic create t",
    "produce t secret",
    "consume t",
    "topic describe t",
    "topic alter t -c retention.ms=-1",
    "config set topic t max.message.bytes=100000",
    "config list topic t",
    "group reset-offsets g --topic t --to-earliest --yes",
    "group describe g",
    "group delete g --yes",
    "topic trim t --before end --yes",
    "acl list",
    "acl add bob read topic t",
    "user list",
    "user create bob --password-file secret",
    "quota set producer_byte_rate=100000 --user bob",
    "quota list",
    "configuration create c -c log.retention.ms=-1",
    "configuration list",
    "configuration apply c --paused",
    "operation list",
    "operation cancel 1",
    "leader elect t",
    "rebalance plan",
    "broker log-dirs",
    "broker maintenance stop 0",
    "cluster downgrade share.version=0 --yes",
    "backup create monday",
    "topic delete t --yes",
];

fn succeed(cli: &Cli<'_>, args: &str) -> String {
    let (code, out, err) = cli.run(args);
    assert_eq!(code, 0, "{args}: {out}{err}");
    err
}

/// Creates the user alice, and returns her command line.
fn alice<'a>(root: &Cli<'a>, login: String) -> anyhow::Result<Cli<'a>> {
    std::fs::write(root.home.join("secret"), "x")?;
    std::fs::write(root.home.join("alice"), user("SASL_PLAINTEXT", "SCRAM-SHA-512", ("alice", "x")))?;
    succeed(root, "user create alice --password-file secret");

    let env = vec![("MILLRACE_BOOTSTRAP_SERVER", login), ("MILLRACE_COMMAND_CONFIG", "alice".to_owned())];
    Ok(Cli { home: root.home, env })
}

#[test]
fn the_acls_that_a_denial_names_are_enough() -> anyhow::Result<()> {
    let (broker, login) = secured_broker()?;
    let home = tempfile::tempdir()?;
    let root = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let alice = alice(&root, login)?;
    let needs = Regex::new(r"` needs ([^.;]+)")?;
    let acl = Regex::new(r"([A-Z]\w+(?: and [A-Z]\w+)*) on the (\w+)")?;

    for args in COMMANDS {
        let (code, out, err) = alice.run(args);
        let needed = needs.captures(&err).filter(|_| code == 4).unwrap_or_else(|| panic!("{args}: {code}\n{out}{err}"));
        for found in acl.captures_iter(&needed[1]) {
            let resource = match &found[2] {
                "topic" => "topic t",
                "group" => "group g",
                other => other,
            };
            succeed(&root, &format!("acl add alice {} {resource}", found[1].replace(" and ", ",")));
        }

        succeed(&alice, args);
        succeed(&root, "acl remove --principal alice --yes");
    }

    let (code, _, err) = root.run("produce t secret");
    assert!(code == 1 && err.contains("`millrace topic create t`"), "{code} {err}");
    broker.stop().map(drop)
}

#[test]
fn users_are_warned_before_they_lock_themselves_out() -> anyhow::Result<()> {
    let (broker, login) = secured_broker()?;
    let home = tempfile::tempdir()?;
    let root = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let alice = alice(&root, login)?;
    succeed(&root, "user create bob --password-file secret");
    succeed(&root, "acl add alice alter,describe_configs cluster");
    succeed(&root, "acl add bob alter cluster");

    for (cli, args, is_warned) in [
        (&alice, "user delete bob", false),
        (&alice, "user delete alice bob", true),
        (&alice, "acl remove --principal bob", false),
        (&alice, "acl remove --principal alice --operation describe_configs", false),
        (&alice, "acl remove --principal alice", true),
        (&alice, "acl add bob all cluster --deny", false),
        (&alice, "acl add * all cluster --deny", true),
        (&root, "acl add * all cluster --deny", false),
    ] {
        let err = succeed(cli, &format!("{args} --dry-run"));
        assert_eq!(err.contains("warning: You are authenticated as"), is_warned, "{args}: {err}");
    }

    for args in ["user delete alice", "acl remove cluster", "acl add alice alter cluster --deny"] {
        let (code, screen) = alice.in_terminal(args, &[("Continue?", "n\n")]);
        assert!(code == 1 && screen.contains("You are authenticated as"), "{args}: {code} {screen}");
    }

    // Scripts have no terminal, and continue.
    assert!(succeed(&alice, "acl add alice alter cluster --deny").contains("loses Alter on the cluster"));
    assert_eq!(alice.run("acl remove --permission deny --yes").0, 4);
    broker.stop().map(drop)
}
