//! `millrace rebalance apply`.

use clap::Args;
use millrace_admin::operation_requests;
use millrace_metadata::limits::REBALANCED_MAX;

use super::plan::{ClusterSnapshot, Plan, RebalanceOptions, ThrottleOptions, UNEVEN};
use crate::admin::elections::prefer;
use crate::admin::operations::{exist, no_operations};
use crate::admin::placement::Placement;
use crate::admin::{reassign, throttle};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::operation::{SubmitOptions, ask};

/// Move replicas to balance brokers, disks and racks.
///
/// Only a few partitions move at a time, so the cluster keeps serving clients. The cluster continues if this command
/// exits. With Apache Kafka, the command runs the reassignments itself; repeat it to resume after an interruption.
#[derive(Debug, Args)]
pub struct Apply {
    #[command(flatten)]
    options: RebalanceOptions,
    #[command(flatten)]
    how: ApplyOptions,
    #[command(flatten)]
    submit: SubmitOptions,
}

/// Concurrency options.
#[derive(Debug, Clone, Copy, Args)]
pub struct ApplyOptions {
    /// Maximum number of partitions moving at once
    #[arg(long, value_name = "COUNT", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    pub at_once: u16,
}

impl Subcommand for Apply {
    type Output = Plan;

    const EXAMPLES: &'static [Example] = &[
        example("millrace rebalance apply --throttle 100").on(Stage::Cluster).given(UNEVEN),
        example("millrace rebalance apply orders --replication-factor 3").on(Stage::Cluster).given(UNEVEN),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Plan, Error> {
        let client = cx.cluster().await?;
        let mut plan = ClusterSnapshot::make(client, None).await?.plan(client, &self.options).await?;
        plan.operations = execute(cx, &plan, self.how, self.options.pace, self.submit).await?;
        Ok(plan)
    }
}

/// Executes a plan, then elects the preferred leaders. Returns the operations that it did not wait for.
pub async fn execute(
    cx: &mut Cx,
    plan: &Plan,
    how: ApplyOptions,
    pace: ThrottleOptions,
    submit: SubmitOptions,
) -> Result<Vec<i64>, Error> {
    // No throttle is needed if nothing is copied.
    let rate = pace.rate().filter(|_| plan.bytes > 0);
    let wanted: Vec<Placement> = plan.moves.iter().map(|moved| moved.to.clone()).collect();
    if !exist(cx.cluster().await?).await? {
        return match (submit.only.dry_run, submit.leaves()) {
            (true, _) => Ok(Vec::new()),
            (false, true) => Err(no_operations()),
            (false, false) => run_from_client(cx, &wanted, how, rate).await.map(|()| Vec::new()),
        };
    }
    place(cx, &wanted, how, rate, submit).await
}

/// Submits the reassignments as operations, and returns those that it did not wait for.
async fn place(
    cx: &mut Cx,
    wanted: &[Placement],
    how: ApplyOptions,
    rate: Option<u64>,
    submit: SubmitOptions,
) -> Result<Vec<i64>, Error> {
    let mut begun = Vec::new();
    for part in wanted.chunks(REBALANCED_MAX) {
        let request = operation_requests::rebalance(part, how.at_once, rate);
        let operation = ask(cx, request, submit).await?;
        begun.extend(operation.filter(|_| submit.leaves()).map(|operation| operation.id));
    }

    Ok(begun)
}

/// Runs the reassignments and preferred elections from the client, for clusters without operations. Also finishes the
/// moves and removes the throttles of an interrupted command.
pub async fn run_from_client(
    cx: &mut Cx,
    wanted: &[Placement],
    how: ApplyOptions,
    rate: Option<u64>,
) -> Result<(), Error> {
    let client = cx.cluster().await?;
    let begun = reassign::moving(client).await?;
    let mut limited = throttle::limited(client).await?;
    if wanted.is_empty() && begun.is_empty() && limited.is_empty() {
        return Ok(());
    }

    cx.set_interrupt_message(format!(
        "Up to {} started reassignments continue with their throttle. `millrace rebalance status` \
             shows them, and `millrace rebalance cancel` reverts them. Repeat this command to move the \
             rest.",
        how.at_once
    ));

    let client = cx.cluster().await?;
    let held = match rate {
        Some(rate) => {
            limited.extend(wanted.iter().map(|placed| placed.topic.clone()));
            throttle::set(client, &limited, Some(rate)).await
        }
        None => Ok(()),
    };

    let moved = match held {
        Ok(()) => reassign::execute(client, wanted, usize::from(how.at_once), &begun).await,
        refused => refused,
    };
    if !limited.is_empty() {
        throttle::lift(client, &limited, true).await?;
    }
    moved?;
    if wanted.is_empty() { Ok(()) } else { prefer(client, wanted).await }
}
