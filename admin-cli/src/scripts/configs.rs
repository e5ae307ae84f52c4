//! `kafka-configs.sh` (`ConfigCommand.java`).

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::IntoRawFd;

use clap::Parser;

use super::{ConnectionArgs, Line, Script, flag, option, words};

/// The maximum password length in bytes, which fits a pipe buffer.
const MAX_PASSWORD: usize = 1024;

/// Describe and alter settings, quotas and SCRAM credentials.
#[derive(Debug, Parser)]
#[command(group(clap::ArgGroup::new("action").required(true)))]
pub struct Configs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[arg(long, group = "action")]
    alter: bool,
    #[arg(long, group = "action")]
    describe: bool,
    /// topics, brokers, broker-loggers, groups, users, clients or ips; users and clients can be combined
    #[arg(long)]
    entity_type: Vec<String>,
    /// One name per entity type; --entity-default selects the default entity
    #[arg(long)]
    entity_name: Vec<String>,
    #[arg(long)]
    topic: Option<String>,
    #[arg(long)]
    broker: Option<String>,
    #[arg(long)]
    broker_defaults: bool,
    #[arg(long)]
    broker_logger: Option<String>,
    #[arg(long)]
    group: Option<String>,
    #[arg(long)]
    user: Option<String>,
    #[arg(long)]
    user_defaults: bool,
    #[arg(long)]
    client: Option<String>,
    #[arg(long)]
    client_defaults: bool,
    #[arg(long)]
    ip: Option<String>,
    #[arg(long)]
    ip_defaults: bool,
    #[arg(long, requires = "alter", help = "key=value,key=[value,value],…")]
    add_config: Option<String>,
    /// key,key,…
    #[arg(long, requires = "alter", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// Include default values
    #[arg(long, requires = "describe")]
    all: bool,
}

/// An entity type and optional name. An empty name is the default entity.
type Entity = (String, Option<String>);

/// Rewrites `--entity-default` as a name, because its position determines its type.
pub fn in_order(typed: &[OsString]) -> Vec<OsString> {
    let word = |word: &OsString| if word == "--entity-default" { "--entity-name=".into() } else { word.clone() };
    typed.iter().map(word).collect()
}

impl Configs {
    /// The entities that the options select, with Kafka's type names.
    fn entities(&mut self) -> Result<Vec<Entity>, String> {
        let short = [
            ("topics", self.topic.take(), false),
            ("brokers", self.broker.take(), self.broker_defaults),
            ("broker-loggers", self.broker_logger.take(), false),
            ("groups", self.group.take(), false),
            ("users", self.user.take(), self.user_defaults),
            ("clients", self.client.take(), self.client_defaults),
            ("ips", self.ip.take(), self.ip_defaults),
        ];

        let name = |name: Option<String>, default: bool| name.or_else(|| default.then(String::new));
        let short = short.into_iter().map(|(kind, given, default)| (kind.to_owned(), name(given, default)));
        let short = short.filter(|(_, name)| name.is_some());
        let mut names = std::mem::take(&mut self.entity_name).into_iter();
        let types = std::mem::take(&mut self.entity_type);
        let long = types.into_iter().map(|kind| (kind, names.next()));
        let entities: Vec<Entity> = long.chain(short).collect();

        match names.next() {
            Some(name) => Err(format!("--entity-name {name} has no --entity-type")),
            None if entities.is_empty() => Err("specify an entity with --entity-type".to_owned()),
            None if self.alter && entities.iter().any(|(_, name)| name.is_none()) => {
                Err("--alter needs --entity-name or --entity-default".to_owned())
            }
            None => Ok(entities),
        }
    }
}

/// Splits at commas, except inside brackets.
fn entries(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut entries = vec![String::new()];
    let mut depth = 0;
    for letter in text.chars() {
        match letter {
            '[' => depth += 1,
            ']' => depth -= 1,
            _ => {}
        }
        match entries.last_mut() {
            Some(last) if letter != ',' || depth > 0 => last.push(letter),
            _ => entries.push(String::new()),
        }
    }

    let entry = |entry: String| {
        let (key, value) = entry.split_once('=').ok_or_else(|| format!("{entry}: expected key=value"))?;
        let inner = value.strip_prefix('[').and_then(|value| value.strip_suffix(']'));
        Ok((key.trim().to_owned(), inner.unwrap_or(value).to_owned()))
    };
    entries.into_iter().filter(|entry| !entry.trim().is_empty()).map(entry).collect()
}

/// Passes a password to the in-process command as a file, because other users can see arguments.
fn pass_as_file(password: &str) -> io::Result<String> {
    if password.len() > MAX_PASSWORD {
        return Err(io::Error::other(format!("the password is longer than {MAX_PASSWORD} bytes")));
    }
    let (end, mut begin) = io::pipe()?;
    begin.write_all(password.as_bytes())?;
    Ok(format!("/proc/self/fd/{}", end.into_raw_fd()))
}

impl Configs {
    /// Translates the options for users, client IDs and IP addresses.
    fn quotas(&self, entities: &[Entity], set: Vec<(String, String)>) -> Result<Vec<Line>, String> {
        let mut grantees = Line::new();
        for (kind, name) in entities {
            let single = kind.trim_end_matches('s');
            grantees.extend(match name.as_deref() {
                Some("") => vec![format!("--{single}-defaults")],
                Some(name) => option(&format!("--{single}"), [name]),
                None => Line::new(),
            });
        }

        if self.describe {
            let mut lines = vec![[self.connection.to(words("quota list")), grantees].concat()];
            if entities.iter().any(|(kind, _)| kind == "users") {
                lines.push(self.connection.to(words("user list")));
            }
            return Ok(lines);
        }

        let (passwords, limits): (Vec<_>, Vec<_>) = set.into_iter().partition(|(key, _)| key.starts_with("SCRAM-"));
        let mut lines = Vec::new();
        for (mechanism, text) in passwords {
            let [(kind, Some(user))] = entities else {
                return Err(format!("{mechanism}: a password belongs to one user"));
            };
            if kind != "users" || user.is_empty() {
                return Err(format!("{mechanism}: only users have passwords"));
            }

            // Keep all characters of the password.
            let iterations = text.strip_prefix("iterations=").and_then(|rest| rest.split_once(','));
            let password = iterations.map_or(text.as_str(), |(_, rest)| rest).strip_prefix("password=");
            let password = password.ok_or_else(|| format!("{mechanism}: expected [password=…]"))?;
            let mut line = self.connection.to(words("user create --replace"));
            line.extend(option("--mechanism", [mechanism]));
            line.extend(option("--iterations", iterations.map(|(number, _)| number)));
            line.extend(option("--password-file", [pass_as_file(password).map_err(|error| error.to_string())?]));
            line.push(user.clone());
            lines.push(line);
        }

        let limits: Line = limits.into_iter().map(|(key, value)| format!("{key}={value}")).collect();
        if !limits.is_empty() {
            lines.push([self.connection.to(words("quota set")), grantees.clone(), limits].concat());
        }
        if let Some(mechanism) = self.delete_config.iter().find(|key| key.starts_with("SCRAM-")) {
            return Err(format!("{mechanism}: `millrace user delete` removes users"));
        }

        if !self.delete_config.is_empty() {
            lines.push([self.connection.to(words("quota unset")), grantees, self.delete_config.clone()].concat());
        }
        Ok(lines)
    }

    /// Translates the options for resources with settings.
    fn settings(&self, (kind, name): &Entity, set: Vec<(String, String)>) -> Result<Vec<Line>, String> {
        let of = match (kind.as_str(), name.as_deref()) {
            ("brokers", Some("")) => words("cluster"),
            (_, None | Some("")) => return Err(format!("{kind}: expected --entity-name")),
            ("topics" | "brokers" | "groups", Some(name)) => vec![kind.trim_end_matches('s').into(), name.into()],
            ("broker-loggers", Some(name)) => vec!["logger".into(), name.into()],
            _ => return Err(format!("--entity-type {kind} is not supported")),
        };
        if self.describe {
            let all = flag("--all", self.all).into_iter().collect();
            return Ok(vec![[self.connection.to(words("config list")), all, of].concat()]);
        }

        let set: Line = set.into_iter().map(|(key, value)| format!("{key}={value}")).collect();
        let changes = [("config set --yes", set), ("config unset --yes --ignore-unknown", self.delete_config.clone())];
        let changes = changes.into_iter().filter(|(_, settings)| !settings.is_empty());
        Ok(changes
            .map(|(subcommand, settings)| [self.connection.to(words(subcommand)), of.clone(), settings].concat())
            .collect())
    }
}

impl Script for Configs {
    fn lines(mut self) -> Result<Vec<Line>, String> {
        let entities = self.entities()?;
        let set = entries(self.add_config.as_deref().unwrap_or_default())?;
        if self.alter && set.is_empty() && self.delete_config.is_empty() {
            return Err("--alter needs --add-config or --delete-config".to_owned());
        }
        let has_quotas = |(kind, _): &Entity| matches!(kind.as_str(), "users" | "clients" | "ips");
        match &entities[..] {
            all if all.iter().all(has_quotas) => self.quotas(all, set),
            [one] => self.settings(one, set),
            _ => Err("only the entity types users and clients can be combined".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use crate::scripts::lines;

    #[test]
    fn a_password_is_passed_as_a_file() {
        let typed = "kafka-configs.sh --alter --entity-type users --entity-name ann --add-config SCRAM-SHA-512=[iterations=8192,password=a,b=c]";
        let typed: Vec<OsString> = typed.split(' ').map(OsString::from).collect();
        let lines = lines(&typed).unwrap().unwrap();
        let [line] = &lines[..] else { panic!("{lines:?}") };
        let file = line.iter().find_map(|word| word.strip_prefix("--password-file=")).unwrap();
        assert_eq!(std::fs::read_to_string(file).unwrap(), "a,b=c");
        assert_eq!(line[..5], ["user", "create", "--replace", "--mechanism=SCRAM-SHA-512", "--iterations=8192"]);
        assert_eq!(line.last().unwrap(), "ann");
        assert!(!line.concat().contains("a,b"));
    }
}
