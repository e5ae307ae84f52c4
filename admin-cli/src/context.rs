//! `millrace context`: clusters by name.

use clap::Args;
use serde::Serialize;

use crate::admin::configs::setting;
use crate::command::{Cx, Example, Verb, example, noun};
use crate::connection::{Contexts, absolute, unknown_context};
use crate::error::Error;
use crate::output::{Answer, Columns, Page, Row};
use crate::terminal::{Consent, DryRun};

noun! {
    /// Know several clusters by name, with their settings and passwords.
    ///
    /// They are kept in millrace/contexts.yaml under $XDG_CONFIG_HOME or ~/.config, which only you can read.
    Context { List(List), Add(Add), Use(Use), Remove(Remove) }
}

/// What was done to a context, or would be.
#[derive(Debug, Serialize)]
pub struct Done {
    name: String,
    dry_run: bool,
    /// Whether it is the one in use then.
    current: bool,
    #[serde(skip)]
    told: String,
}

impl Answer for Done {
    fn page(&self, page: &mut Page) {
        let is = if self.dry_run { "would be" } else { "is" };
        page.say(format_args!("context {} {is} {}", self.name, self.told));
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

/// Writes the contexts, unless they are only tried.
fn settle(contexts: &Contexts, only: DryRun, (name, current, told): (String, bool, String)) -> Result<Done, Error> {
    if !only.dry_run {
        contexts.write()?;
    }
    Ok(Done { name, dry_run: only.dry_run, current, told })
}

/// Remember a cluster: its address, and the settings of --command-config.
#[derive(Debug, Args)]
pub struct Add {
    /// How it shall be called
    name: String,
    /// A further setting of a Kafka client, may be repeated
    #[arg(long, short = 'c', value_name = "KEY=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
    /// Replace the context if it is there
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    only: DryRun,
}

impl Verb for Add {
    type Answer = Done;

    const EXAMPLES: &'static [Example] = &[
        example("millrace context add test --bootstrap-server localhost:9092"),
        example("millrace context add prod -b kafka1:9094,kafka2:9094 --command-config client.properties")
            .given(&["echo security.protocol=SSL > client.properties"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Done, Error> {
        let mut contexts = Contexts::read()?;
        if contexts.contexts.contains_key(&self.name) && !self.replace {
            let remedy = "--replace puts the new settings in its place.";
            return Err(Error::failed(format!("context {} is there already", self.name), remedy));
        }
        let mut properties = cx.access().given()?;
        properties.extend(self.config);
        absolute(&mut properties)?;
        if !properties.contains_key("bootstrap.servers") {
            let remedy = "Name it with --bootstrap-server host:port.";
            return Err(Error::usage(format!("context {} has no address", self.name), remedy));
        }
        contexts.contexts.insert(self.name.clone(), properties);
        let current = contexts.current.get_or_insert_with(|| self.name.clone()) == &self.name;
        let told = match current {
            true => "in use".to_owned(),
            false => format!("there; `millrace context use {}` chooses it", self.name),
        };
        settle(&contexts, self.only, (self.name, current, told))
    }
}

/// Choose the cluster that is meant where nothing else is said.
#[derive(Debug, Args)]
pub struct Use {
    name: String,
    #[command(flatten)]
    only: DryRun,
}

impl Verb for Use {
    type Answer = Done;

    const EXAMPLES: &'static [Example] =
        &[example("millrace context use prod").given(&["millrace context add prod -b localhost:9092"])];

    async fn run(self, _: &mut Cx) -> Result<Done, Error> {
        let mut contexts = Contexts::read()?;
        if !contexts.contexts.contains_key(&self.name) {
            return Err(unknown_context(&self.name));
        }
        let others = ["MILLRACE_BOOTSTRAP_SERVER", "MILLRACE_COMMAND_CONFIG", "MILLRACE_CONTEXT"];
        let told = match others.iter().find(|variable| std::env::var_os(variable).is_some()) {
            Some(variable) => format!("in use, as soon as {variable} is not set"),
            None => "in use".to_owned(),
        };
        contexts.current = Some(self.name.clone());
        settle(&contexts, self.only, (self.name, true, told))
    }
}

/// Forget a cluster, its settings and its passwords.
#[derive(Debug, Args)]
pub struct Remove {
    name: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    only: DryRun,
}

impl Verb for Remove {
    type Answer = Done;

    const EXAMPLES: &'static [Example] =
        &[example("millrace context remove prod --yes").given(&["millrace context add prod -b localhost:9092"])];

    async fn run(self, _: &mut Cx) -> Result<Done, Error> {
        let mut contexts = Contexts::read()?;
        if contexts.contexts.remove(&self.name).is_none() {
            return Err(unknown_context(&self.name));
        }
        if !self.only.dry_run {
            self.consent.ask(&format!("The settings of context {} and its passwords will be gone.", self.name))?;
        }
        contexts.current = contexts.current.filter(|current| *current != self.name);
        settle(&contexts, self.only, (self.name, false, "forgotten".to_owned()))
    }
}

/// List the clusters that are known.
#[derive(Debug, Args)]
pub struct List {}

/// A context; its other settings are secrets, or may be.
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

impl Verb for List {
    type Answer = Vec<Listed>;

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
