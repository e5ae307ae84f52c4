//! `millrace broker undrain`.

use clap::Args;
use millrace_balance::Goal;
use millrace_wire::extensions::{AlterOperationsRequest, operation_action};
use serde::Serialize;

use crate::admin::operations::{alter, running, unknown};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::operation::SubmitOptions;
use crate::output::{Page, Render};
use crate::rebalance::{ApplyOptions, ClusterSnapshot, Plan, ThrottleOptions, execute};

/// Move a fair share of replicas and leaders to a drained or new broker.
///
/// Replicas move only to this broker, and leaders are evened out among all. Use `millrace rebalance apply` to balance
/// the replicas of the whole cluster.
#[derive(Debug, Args)]
pub struct Undrain {
    /// Broker ID
    broker: i32,
    /// Only allow new replicas in this data directory again
    #[arg(long, value_name = "PATH")]
    directory: Option<String>,
    #[command(flatten)]
    pace: ThrottleOptions,
    #[command(flatten)]
    how: ApplyOptions,
    #[command(flatten)]
    submit: SubmitOptions,
}

/// The re-enabled broker or directory, and the moves to it.
#[derive(Debug, Serialize)]
pub struct Undrained {
    /// Null for the whole broker.
    directory: Option<String>,
    #[serde(flatten)]
    plan: Plan,
}

impl Render for Undrained {
    fn page(&self, page: &mut Page) {
        match &self.directory {
            Some(path) => page.line(format_args!("new replicas can be placed in {path}")),
            None => self.plan.page(page),
        }
    }

    fn names(&self) -> Vec<String> {
        match &self.directory {
            Some(path) => vec![path.clone()],
            None => self.plan.names(),
        }
    }
}

impl Subcommand for Undrain {
    type Output = Undrained;

    const EXAMPLES: &'static [Example] = &[example("millrace broker undrain 3")
        .given(&["millrace topic create orders --partitions 6 --replication-factor 2", "millrace broker drain 3"])
        .on(Stage::Cluster)];

    async fn run(self, cx: &mut Cx) -> Result<Undrained, Error> {
        let Undrain { broker, directory, pace, how, submit } = self;
        let client = cx.cluster().await?;
        running(&client.brokers().await?, broker.into())?;

        let request = AlterOperationsRequest {
            action: operation_action::UNDRAIN,
            number: broker.into(),
            directory: directory.clone(),
            validate_only: submit.only.dry_run,
            ..Default::default()
        };

        match alter(client, &request).await {
            // A cluster without operations has no drained state to clear.
            Err(error) if error.is_unsupported() && directory.is_none() => {}
            result => result.map(drop).map_err(unknown)?,
        }

        if directory.is_some() {
            return Ok(Undrained { directory, plan: Plan::default() });
        }

        let mut plan = ClusterSnapshot::make(client, Some(broker)).await?.balanced(&Goal::ALL, Some(broker), pace);
        plan.operations = execute(cx, &plan, how, pace, submit).await?;
        Ok(Undrained { directory, plan })
    }
}
