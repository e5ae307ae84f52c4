//! `millrace broker drain`.

use std::path::Path;

use clap::Args;
use millrace_admin::brokers::hidden_replicas;
use millrace_admin::operation_requests::encode_rate;
use millrace_client::Client;
use millrace_wire::extensions::{AlterOperationsRequest, operation_action};
use serde::Serialize;

use crate::admin::operations::{running, unknown};
use crate::admin::placement::{Moving, Placement, drain, placed, targets};
use crate::admin::reassign::moving;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::operation::{SubmitOptions, ask};
use crate::output::{Columns, Page, Render, Row};
use crate::rebalance::{ApplyOptions, ThrottleOptions, run_from_client};

/// Concurrent reassignments when the cluster has no operations.
const AT_ONCE: u16 = 100;

/// Move all replicas off a broker, or out of one of its data directories.
///
/// The cluster continues the drain if this command exits, and places no new replicas there until `broker undrain`. It
/// ends by evening out the leaders of the other brokers. With Apache Kafka, the command runs the reassignments itself.
#[derive(Debug, Args)]
pub struct Drain {
    /// Broker ID
    broker: i32,
    /// Drain only this data directory (an entry of log.dirs)
    #[arg(long, value_name = "PATH")]
    directory: Option<String>,
    #[command(flatten)]
    pace: ThrottleOptions,
    #[command(flatten)]
    submit: SubmitOptions,
}

#[derive(Debug, Serialize)]
pub struct Drained {
    broker: i32,
    /// Null for the whole broker.
    directory: Option<String>,
    state: State,
    /// The drain operation. Null with `--dry-run` and on Apache Kafka.
    operation: Option<i64>,
    /// The partitions that the broker held.
    partitions: Vec<Held>,
    /// Its further replicas, of topics that the user may not describe.
    #[serde(skip_serializing_if = "Option::is_none")]
    hidden_replicas: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    /// With `--dry-run`.
    Planned,
    /// With `--no-wait` or `--paused`.
    Moving,
    /// No replicas remain.
    Drained,
}

/// A partition with a replica on the broker.
#[derive(Debug, Serialize)]
struct Held {
    topic: String,
    partition: i32,
}

impl Row for Held {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |held| held.topic.clone());
        columns.number("PARTITION", |held| held.partition);
    }
}

impl Render for Drained {
    fn page(&self, page: &mut Page) {
        let broker = self.broker;
        let count = self.partitions.len() + self.hidden_replicas.unwrap_or(0);
        let place = self.directory.iter().map(|path| format!("{path} of ")).collect::<String>() + "broker";
        let id = self.operation.unwrap_or_default();

        match (self.state, count) {
            (State::Planned, 0) => {
                page.line(format_args!("{place} {broker} holds no replicas of the topics that you may describe"))
            }
            (State::Planned, _) => {
                page.table(&self.partitions);
                if let Some(hidden) = self.hidden_replicas {
                    page.line(format_args!("{hidden} replica(s) of topics that you may not describe would move too"));
                }
            }
            (State::Moving, _) => page.line(format_args!(
                "operation {id} is moving {count} replica(s) away from {place} {broker}; check it \
                     with `millrace operation describe {id}`"
            )),
            (State::Drained, _) => {
                page.line(format_args!("{count} replica(s) moved away from {place} {broker}"));
                page.line(match &self.directory {
                    Some(path) => format!(
                        "Remove {path} from log.dirs and restart the broker, or use it again with \
                             `millrace broker undrain {broker} --directory {path}`. If it has __cluster_metadata, first \
                             stop the node, move that to another disk, and set metadata.log.dir."
                    ),
                    None => format!(
                        "Stop it and unregister it with `millrace broker remove {broker}`, or move \
                             replicas back with `millrace broker undrain {broker}`."
                    ),
                });
            }
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.broker.to_string()]
    }
}

impl Subcommand for Drain {
    type Output = Drained;

    const EXAMPLES: &'static [Example] = &[
        example("millrace broker drain 3")
            .given(&["millrace topic create orders --partitions 6 --replication-factor 2"])
            .on(Stage::Cluster),
        example("millrace broker drain 3 --dry-run")
            .given(&["millrace topic create orders --partitions 6 --replication-factor 2"])
            .on(Stage::Cluster),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Drained, Error> {
        let broker = self.broker;
        let submit = self.submit;
        let partitions = held(cx.cluster().await?, broker, self.directory.as_deref()).await?;

        // The listing of a directory hides no topic.
        let hidden = hidden_replicas(cx.cluster().await?, broker).await?;
        let hidden_replicas = hidden.filter(|count| *count > 0 && self.directory.is_none());

        let request = AlterOperationsRequest {
            action: operation_action::DRAIN,
            number: broker.into(),
            directory: self.directory.clone(),
            bytes_per_second: encode_rate(self.pace.rate()),
            ..Default::default()
        };

        let operation = match ask(cx, request, submit).await {
            Err(error) if error.is_unsupported() && self.directory.is_none() && !submit.leaves() => {
                let client = cx.cluster().await?;
                let under_way = moving(client).await?;
                let partitions = plan(client, broker, &under_way).await?;
                if !submit.only.dry_run {
                    run_from_client(cx, &partitions, ApplyOptions { at_once: AT_ONCE }, self.pace.rate()).await?;
                }
                None
            }
            asked => asked.map_err(unknown)?.map(|operation| operation.id),
        };

        let state = match (submit.only.dry_run, submit.leaves()) {
            (true, _) => State::Planned,
            (false, true) => State::Moving,
            (false, false) => State::Drained,
        };
        Ok(Drained { broker, directory: self.directory, state, operation, partitions, hidden_replicas })
    }
}

/// Lists the replicas on the broker or in one of its directories.
async fn held(client: &Client, broker: i32, directory: Option<&str>) -> Result<Vec<Held>, Error> {
    let Some(path) = directory else {
        let metadata = client.metadata(None).await?;
        let all = placed(&metadata, &moving(client).await?).into_iter();
        let ours = all.filter(|placed| placed.replicas.contains(&broker));
        return Ok(ours.map(|placed| Held { topic: placed.topic, partition: placed.partition }).collect());
    };
    let dirs = client.describe_log_dirs(running(&client.brokers().await?, broker.into())?).await?;
    let replicas = dirs.into_iter().filter(|dir| Path::new(&dir.path) == Path::new(path)).flat_map(|dir| dir.replicas);
    Ok(replicas.map(|replica| Held { topic: replica.partition.0, partition: replica.partition.1 }).collect())
}

async fn plan(client: &Client, broker: i32, under_way: &[Moving]) -> Result<Vec<Placement>, Error> {
    let metadata = client.metadata(None).await?;
    drain(&placed(&metadata, under_way), broker, &targets(&metadata)).map_err(|stuck| {
        let topic = stuck.topic;
        let partition = stuck.partition;
        let factor = stuck.replicas.len();
        Error::failed(
            format!(
                "partition {topic}-{partition} has {factor} replica(s), and no broker is available to \
                     replace broker {broker}; nothing was moved"
            ),
            format!(
                "Add a broker, or lower the replication factor: `millrace rebalance apply {topic} \
                 --replication-factor {}`.",
                factor.max(2) - 1
            ),
        )
    })
}
