//! `millrace group delete`.

use clap::Args;
use millrace_admin::groups::delete;
use serde::Serialize;

use super::READ;
use super::aws_consumer::require_kafka_group;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Each, Summary, listed};
use crate::terminal::Destructive;

/// Delete groups and their committed offsets.
#[derive(Debug, Args)]
pub struct Delete {
    /// Group names; the groups must have no members
    #[arg(required = true)]
    groups: Vec<String>,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Deleted {
    name: String,
    dry_run: bool,
    /// The number of partitions with a committed offset.
    partitions: usize,
}

impl Subcommand for Delete {
    type Output = Each<Summary<Deleted>>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace group delete billing --yes").given(READ),
        example("millrace group delete billing --dry-run").given(READ),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Each<Summary<Deleted>>, Error> {
        let mut to_delete = Vec::new();
        for name in self.groups {
            let client = cx.cluster().await?;
            require_kafka_group(client, &name).await?;
            let coordinator = client.coordinator(&name).await?;
            let group = client.describe_group(&coordinator, &name).await?;
            let members = group.members.len();
            if members > 0 {
                return Err(Error::failed(format!("group {name} has {members} active member(s)"), "Stop them first."));
            }
            let partitions = client.positions(&coordinator, &name, group.is_share).await?.offsets.len();
            to_delete.push((coordinator, Deleted { name, dry_run: self.guard.dry_run(), partitions }));
        }

        let lines = to_delete.iter().map(|(_, one)| format!("{}: {} partition(s)", one.name, one.partitions));
        self.guard.confirm(&format!("These groups and their committed offsets will be deleted:{}", listed(lines)))?;
        let mut deleted = Vec::new();
        for (coordinator, one) in to_delete {
            if !self.guard.dry_run()
                && let Err(error) = delete(cx.cluster().await?, &coordinator, &one.name).await
            {
                cx.report_error(&error);
                continue;
            }
            let line =
                format!("group {} {}: offsets of {} partition(s)", one.name, self.guard.deleted(), one.partitions);
            deleted.push(Summary { name: one.name.clone(), line, value: one });
        }

        Ok(Each(deleted))
    }
}
