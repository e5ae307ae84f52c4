//! `millrace topic create`.

use clap::Args;
use millrace_client::Client;
use millrace_client::admin::topics::NewTopic;
use millrace_metadata::{ErrorCode, ResourceKind, TopicId};
use serde::Serialize;

use crate::admin::config_hints::with_hint;
use crate::admin::configs::setting_with_unit;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Each, Page, Render};
use crate::terminal::DryRun;

/// Create topics.
#[derive(Debug, Args)]
pub struct Create {
    /// Topic names
    #[arg(required = true)]
    topics: Vec<String>,
    /// Number of partitions [default: the broker's num.partitions]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas per partition [default: the broker's default.replication.factor]
    #[arg(long, short, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A topic setting (repeatable)
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = setting_with_unit)]
    config: Vec<(String, String)>,
    /// Do nothing if the topic exists
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Created {
    name: String,
    result: Outcome,
    /// Null if the topic already existed or was not created.
    id: Option<String>,
    /// Null if not reported.
    partitions: Option<i32>,
    replication_factor: Option<i16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Created,
    /// The topic already existed.
    Exists,
    /// With `--dry-run`.
    Possible,
}

impl Render for Created {
    fn page(&self, page: &mut Page) {
        let parts = self.partitions.zip(self.replication_factor);
        let parts = parts.map(|(partitions, factor)| format!(": {partitions} partition(s), {factor} replica(s) each"));
        let result = match self.result {
            Outcome::Created => "created",
            Outcome::Exists => "exists",
            Outcome::Possible => "would be created",
        };
        page.line(format_args!("topic {} {result}{}", self.name, parts.unwrap_or_default()));
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

/// In JSON, one name gives an object and several give an array.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Report {
    One(Created),
    Several(Each<Created>),
}

impl Render for Report {
    fn page(&self, page: &mut Page) {
        match self {
            Report::One(created) => created.page(page),
            Report::Several(created) => created.page(page),
        }
    }

    fn names(&self) -> Vec<String> {
        match self {
            Report::One(created) => created.names(),
            Report::Several(created) => created.names(),
        }
    }
}

impl Subcommand for Create {
    type Output = Report;

    const EXAMPLES: &'static [Example] = &[
        example("millrace topic create orders"),
        example("millrace topic create payments --partitions 6 --config retention.ms=1d --if-not-exists"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Report, Error> {
        if let [name] = &self.topics[..] {
            return self.create(cx.cluster().await?, name).await.map(Report::One);
        }

        let mut created = Vec::new();
        let mut errors = Vec::new();
        for name in &self.topics {
            match self.create(cx.cluster().await?, name).await {
                Ok(topic) => created.push(topic),
                Err(error) => errors.push(error),
            }
        }

        let failure = if created.is_empty() { errors.pop() } else { None };
        for error in errors.iter() {
            cx.report_error(error);
        }
        failure.map_or(Ok(Report::Several(Each(created))), Err)
    }
}

impl Create {
    async fn create(&self, client: &Client, name: &str) -> Result<Created, Error> {
        let wanted = NewTopic {
            name: name.to_owned(),
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            configs: self.config.clone(),
        };

        let reported = client.create_topic(&wanted, self.only.dry_run).await?;
        let result = match (reported.error_code, self.only.dry_run) {
            (code, _) if code == ErrorCode::TopicAlreadyExists.code() && self.if_not_exists => Outcome::Exists,
            (code, dry_run) => {
                check(&format!("topic {name}"), code, reported.error_message.as_deref())
                    .map_err(|error| with_hint(error, ResourceKind::Topic, &wanted.configs))?;
                if dry_run { Outcome::Possible } else { Outcome::Created }
            }
        };

        Ok(Created {
            name: wanted.name,
            result,
            id: (result == Outcome::Created).then(|| TopicId(*reported.topic_id.as_bytes()).to_string()),
            partitions: Some(reported.num_partitions).filter(|number| *number > 0),
            replication_factor: Some(reported.replication_factor).filter(|number| *number > 0),
        })
    }
}
