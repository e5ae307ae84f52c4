//! `millrace configuration apply` and `rollback`.

use std::collections::BTreeSet;

use clap::Args;
use millrace_admin::cleanup_policy::{Policy, inherited_losses};
use millrace_client::Client;
use millrace_wire::extensions::{AlterOperationsRequest, operation_action};
use serde::Serialize;

use super::difference::Difference;
use super::in_force::{InForce, properties};
use super::{RevisionRef, describe, revision};
use crate::admin::operations::{Operation, unknown};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::operation::{SubmitOptions, ask};
use crate::output::{Page, Render, list};
use crate::terminal::{Confirmation, Destructive};

/// Roll out a revision to all brokers, one at a time.
///
/// A broker restarts only if a setting requires it, and the rollout continues once the cluster is healthy. If a broker
/// fails to start with the revision, all brokers roll back.
#[derive(Debug, Args)]
pub struct Apply {
    /// Revision, such as production:3; the latest if the number is omitted
    #[arg(value_name = "NAME[:REVISION]")]
    configuration: RevisionRef,
    #[command(flatten)]
    submit: SubmitOptions,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Roll back to the previously active revision.
#[derive(Debug, Args)]
pub struct Rollback {
    #[command(flatten)]
    submit: SubmitOptions,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The result of a rollout.
#[derive(Debug, Serialize)]
pub struct Applied {
    /// The previously active revision, such as production:2; null if none.
    from: Option<String>,
    to: Option<String>,
    changes: Vec<Difference>,
    /// The brokers that switch revision.
    brokers: Vec<i32>,
    /// Null with `--dry-run`.
    operation: Option<Operation>,
    /// The data that the rollout deletes.
    #[serde(skip)]
    losses: Vec<String>,
    #[serde(skip)]
    added_policies: BTreeSet<Policy>,
    #[serde(skip)]
    restarting: Vec<i32>,
}

const NONE: &str = "no configuration";

impl Applied {
    /// Compares the revision with the settings in force.
    async fn plan(client: &Client, to: Option<RevisionRef>) -> Result<Applied, Error> {
        let in_force = InForce::fetch(client).await?;
        let to = to.map(|wanted| wanted.to_string());
        let new = properties(client, to.as_deref()).await?;
        let (changes, restarting) = in_force.changes(&new);
        let losses = in_force.losses(&new);
        let added_policies = in_force.added_policies(&new);
        let brokers = in_force.broker_ids();

        Ok(Applied {
            from: in_force.revision,
            to,
            changes,
            brokers,
            operation: None,
            losses,
            added_policies,
            restarting,
        })
    }

    /// Confirms any data loss, then submits the rollout.
    async fn execute(
        mut self,
        cx: &mut Cx,
        request: AlterOperationsRequest,
        submit: SubmitOptions,
        confirmation: Confirmation,
    ) -> Result<Applied, Error> {
        let guard = Destructive { confirmation, only: submit.only };
        if guard.shows_losses() {
            self.losses.extend(inherited_losses(cx.cluster().await?, self.added_policies.clone()).await?);
        }

        if !guard.dry_run() {
            for loss in &self.losses {
                confirmation.ask(loss)?;
            }
        }
        Ok(Applied { operation: ask(cx, request, submit).await.map_err(unknown)?, ..self })
    }
}

impl Render for Applied {
    fn page(&self, page: &mut Page) {
        let to = self.to.as_deref().unwrap_or(NONE);
        match &self.operation {
            Some(operation) if operation.is_over() => page.line(format_args!("{to} is applied")),
            Some(Operation { id, .. }) => page.line(format_args!(
                "operation {id} is rolling out {to} to brokers {}; check it with `millrace operation \
                     describe {id}`",
                list(&self.brokers)
            )),
            None => {
                match &self.from {
                    Some(from) => page.line(format_args!("{from} would be replaced by {to}")),
                    None => page.line(format_args!("{to} would be applied")),
                }
                if !self.changes.is_empty() {
                    page.gap();
                    page.table(&self.changes);
                    page.gap();
                }

                for loss in self.losses.iter() {
                    page.line(loss);
                }

                page.line(match &self.restarting[..] {
                    [] => "no broker restarts".to_owned(),
                    [only] => format!("broker {only} restarts"),
                    several => format!("brokers {} restart, one at a time", list(several)),
                });
            }
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.to.clone().unwrap_or_else(|| NONE.to_owned())]
    }
}

impl Subcommand for Apply {
    type Output = Applied;

    const EXAMPLES: &'static [Example] = &[
        example("millrace configuration apply production")
            .given(&["millrace configuration create production -c num.partitions=3"]),
        example("millrace configuration apply production:1 --dry-run")
            .given(&["millrace configuration create production -c num.partitions=3"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Applied, Error> {
        let client = cx.cluster().await?;
        let number = revision(client, &self.configuration).await?.number;
        let name = self.configuration.name;
        let wanted = RevisionRef { name: name.clone(), number: Some(number) };
        let plan = Applied::plan(client, Some(wanted)).await?;
        let request = AlterOperationsRequest {
            action: operation_action::APPLY,
            configuration: name,
            number: number.into(),
            ..Default::default()
        };
        plan.execute(cx, request, self.submit, self.confirmation).await
    }
}

impl Subcommand for Rollback {
    type Output = Applied;

    const EXAMPLES: &'static [Example] = &[example("millrace configuration rollback").given(&[
        "millrace configuration create production -c num.partitions=3",
        "millrace configuration apply production",
    ])];

    async fn run(self, cx: &mut Cx) -> Result<Applied, Error> {
        let client = cx.cluster().await?;
        let before = describe(client, None).await?.before;
        let before = before.map(|id| id.parse::<RevisionRef>()).transpose().map_err(|why| Error::failed(why, ""))?;
        let plan = Applied::plan(client, before).await?;
        let request = AlterOperationsRequest { action: operation_action::ROLL_BACK, ..Default::default() };
        plan.execute(cx, request, self.submit, self.confirmation).await
    }
}
