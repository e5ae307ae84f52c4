//! ACLs and users in messages and in commands.

use millrace_metadata::acl::{Acl, Pattern, Permission, ResourceKind, WILDCARD};

pub(crate) fn describe(acl: &Acl) -> String {
    let Acl { kind, name, principal, operation, permission, .. } = acl;
    let prefix = if acl.pattern == Pattern::Prefixed { " prefix" } else { "" };
    let host = if acl.host == WILDCARD { String::new() } else { format!(" from {}", acl.host) };

    format!("{} {} for {principal}{host} on {}{prefix} {name}", permission.name(), operation.name(), kind.name())
}

pub(crate) fn add_command(acl: &Acl) -> String {
    let mut flags = Vec::new();
    if acl.permission == Permission::Deny {
        flags.push("--deny".to_owned());
    }
    if acl.pattern == Pattern::Prefixed {
        flags.push("--prefixed".to_owned());
    }
    if acl.host != WILDCARD {
        flags.push(flag("host", &acl.host));
    }

    let mut arguments = vec![acl.principal.as_str(), acl.operation.name(), acl.kind.name()];
    if acl.kind != ResourceKind::Cluster {
        arguments.push(&acl.name);
    }
    command("acl add", &arguments, flags)
}

pub(crate) fn remove_command(acl: &Acl) -> String {
    let flags = vec![
        flag("principal", &acl.principal),
        flag("operation", acl.operation.name()),
        flag("permission", acl.permission.name()),
        flag("pattern", acl.pattern.name()),
        flag("host", &acl.host),
    ];
    command("acl remove", &[acl.kind.name(), &acl.name], flags)
}

pub(crate) fn flag(name: &str, value: &str) -> String {
    format!("--{name}={}", quote(value))
}

/// A line for a POSIX shell. The source's users choose the names in it.
pub(crate) fn command(subcommand: &str, arguments: &[&str], flags: Vec<String>) -> String {
    let quoted = arguments.iter().copied().map(quote).collect();
    let words = if arguments.iter().any(|argument| argument.starts_with('-')) {
        [flags, vec!["--".to_owned()], quoted].concat()
    } else {
        [quoted, flags].concat()
    };
    format!("millrace {subcommand} {}", words.join(" "))
}

fn quote(word: &str) -> String {
    let is_plain =
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:/".contains(&byte));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_each_name_as_one_argument() {
        for name in ["*", "a b", "it's", "$(echo x)", "a;b\nc", "--yes", ""] {
            let script = format!("millrace() {{ printf '%s|' \"$@\"; }}; {}", command("user", &[name], Vec::new()));
            let printed = std::process::Command::new("sh").args(["-c", &script]).output().unwrap().stdout;

            let separator = if name.starts_with('-') { "--|" } else { "" };
            assert_eq!(String::from_utf8(printed).unwrap(), format!("user|{separator}{name}|"));
        }
    }
}
