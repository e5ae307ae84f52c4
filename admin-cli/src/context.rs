//! `millrace context`.

use clap::Args;
use serde::Serialize;

use crate::admin::configs::setting;
use crate::command::{Cx, Example, Subcommand, command_group, example};
use crate::connection::{Contexts, absolute, unknown_context};
use crate::error::Error;
use crate::output::{Columns, Row, Summary};
use crate::terminal::{Destructive, DryRun};

command_group! {
    /// Save connection settings and credentials of clusters under a name.
    ///
    /// Contexts are stored in millrace/contexts.yaml under $XDG_CONFIG_HOME or ~/.config, readable only by you.
    Context { List(List), Add(Add), Use(Use), Remove(Remove) }
}

/// The result of a context change.
#[derive(Debug, Serialize)]
pub struct Done {
    name: String,
    dry_run: bool,
    /// Whether it is the default context afterwards.
    current: bool,
}

/// Saves the contexts, except in a dry run.
fn settle(
    contexts: &Contexts,
    only: DryRun,
    name: String,
    current: bool,
    reported: String,
) -> Result<Summary<Done>, Error> {
    if !only.dry_run {
        contexts.write()?;
    }
    let line = format!("context {name} {} {reported}", if only.dry_run { "would be" } else { "is" });
    Ok(Summary { name: name.clone(), line, value: Done { name, dry_run: only.dry_run, current } })
}

/// Save a cluster's address and the settings of --command-config as a context.
#[derive(Debug, Args)]
pub struct Add {
    /// Context name
    name: String,
    /// An additional Kafka client setting (repeatable)
    #[arg(long, short = 'c', value_name = "KEY=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
    /// Replace the context if it exists
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Add {
    type Output = Summary<Done>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace context add test --bootstrap-server localhost:9092"),
        example("millrace context add prod -b kafka1:9094,kafka2:9094 --command-config client.properties")
            .given(&["echo security.protocol=SSL > client.properties"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Done>, Error> {
        let mut contexts = Contexts::read()?;
        if contexts.contexts.contains_key(&self.name) && !self.replace {
            let remedy = "Use --replace to overwrite it.";
            return Err(Error::failed(format!("context {} already exists", self.name), remedy));
        }

        let mut properties = cx.access().given()?;
        properties.extend(self.config);
        absolute(&mut properties)?;
        if !properties.contains_key("bootstrap.servers") {
            let remedy = "Set it with --bootstrap-server host:port.";
            return Err(Error::usage(format!("context {} has no address", self.name), remedy));
        }

        contexts.contexts.insert(self.name.clone(), properties);
        let current = contexts.current.get_or_insert_with(|| self.name.clone()) == &self.name;
        let reported = if current {
            "in use".to_owned()
        } else {
            format!("there; `millrace context use {}` chooses it", self.name)
        };
        settle(&contexts, self.only, self.name, current, reported)
    }
}

/// Select the default context.
#[derive(Debug, Args)]
pub struct Use {
    name: String,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Use {
    type Output = Summary<Done>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace context use prod").given(&["millrace context add prod -b localhost:9092"])];

    async fn run(self, _: &mut Cx) -> Result<Summary<Done>, Error> {
        let mut contexts = Contexts::read()?;
        if !contexts.contexts.contains_key(&self.name) {
            return Err(unknown_context(&self.name));
        }
        let others = ["MILLRACE_BOOTSTRAP_SERVER", "MILLRACE_COMMAND_CONFIG", "MILLRACE_CONTEXT"];
        let reported = match others.iter().find(|variable| std::env::var_os(variable).is_some()) {
            Some(variable) => format!("in use, as soon as {variable} is not set"),
            None => "in use".to_owned(),
        };
        contexts.current = Some(self.name.clone());
        settle(&contexts, self.only, self.name, true, reported)
    }
}

/// Delete a context with its settings and credentials.
#[derive(Debug, Args)]
pub struct Remove {
    name: String,
    #[command(flatten)]
    guard: Destructive,
}

impl Subcommand for Remove {
    type Output = Summary<Done>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace context remove prod --yes").given(&["millrace context add prod -b localhost:9092"])];

    async fn run(self, _: &mut Cx) -> Result<Summary<Done>, Error> {
        let mut contexts = Contexts::read()?;
        if contexts.contexts.remove(&self.name).is_none() {
            return Err(unknown_context(&self.name));
        }
        self.guard.confirm(&format!("The settings and credentials of context {} will be deleted.", self.name))?;
        contexts.current = contexts.current.filter(|current| *current != self.name);
        settle(&contexts, self.guard.only, self.name, false, "forgotten".to_owned())
    }
}

/// List contexts.
#[derive(Debug, Args)]
pub struct List {}

/// A context. Its other settings are omitted because they may be secrets.
#[derive(Debug, Serialize)]
pub struct Listed {
    name: String,
    current: bool,
    bootstrap_servers: String,
    security_protocol: String,
    sasl_mechanism: Option<String>,
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("CONTEXT", |context| context.name.clone());
        columns.text("IN USE", |context| context.current);
        columns.text("SERVERS", |context| context.bootstrap_servers.clone());
        columns.text("PROTOCOL", |context| context.security_protocol.clone());
        columns.text("MECHANISM", |context| context.sasl_mechanism.clone());
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] = &[example("millrace context list")];

    async fn run(self, _: &mut Cx) -> Result<Vec<Listed>, Error> {
        let Contexts { current, contexts } = Contexts::read()?;
        let listed = contexts.into_iter().map(|(name, mut properties)| Listed {
            current: current.as_ref() == Some(&name),
            name,
            bootstrap_servers: properties.remove("bootstrap.servers").unwrap_or_default(),
            security_protocol: properties.remove("security.protocol").unwrap_or_else(|| "PLAINTEXT".to_owned()),
            sasl_mechanism: properties.remove("sasl.mechanism"),
        });
        Ok(listed.collect())
    }
}
