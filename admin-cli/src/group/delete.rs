//! `millrace group delete`.

use clap::Args;
use millrace_client::group_id;
use millrace_wire::kp::messages::DeleteGroupsRequest;
use serde::Serialize;

use super::READ;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Each, Page, Render, listed};
use crate::terminal::{Confirmation, DryRun};

/// Delete groups and their committed offsets.
#[derive(Debug, Args)]
pub struct Delete {
    /// Group names; the groups must have no members
    #[arg(required = true)]
    groups: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Deleted {
    name: String,
    dry_run: bool,
    /// The number of partitions with a committed offset.
    partitions: usize,
}

impl Render for Deleted {
    fn page(&self, page: &mut Page) {
        let done = if self.dry_run { "would be deleted" } else { "deleted" };
        page.line(format_args!("group {} {done}: offsets of {} partition(s)", self.name, self.partitions));
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Subcommand for Delete {
    type Output = Each<Deleted>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace group delete billing --yes").given(READ),
        example("millrace group delete billing --dry-run").given(READ),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Each<Deleted>, Error> {
        let mut doomed = Vec::new();
        for name in self.groups {
            let client = cx.cluster().await?;
            let coordinator = client.coordinator(&name).await?;
            let members = client.describe_group(&coordinator, &name).await?.members.len();
            if members > 0 {
                return Err(Error::failed(format!("group {name} has {members} active member(s)"), "Stop them first."));
            }
            let partitions = client.committed_offsets(&coordinator, &name).await?.len();
            doomed.push((coordinator, Deleted { name, dry_run: self.only.dry_run, partitions }));
        }
        if !self.only.dry_run {
            let lines = doomed.iter().map(|(_, one)| format!("{}: {} partition(s)", one.name, one.partitions));
            self.confirmation
                .ask(&format!("These groups and their committed offsets will be deleted:{}", listed(lines)))?;
        }
        let mut deleted = Vec::new();
        for (coordinator, one) in doomed {
            if !self.only.dry_run {
                let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(&one.name)]);
                let response = cx.cluster().await?.mutate_at(&coordinator, &request).await?;
                let reported = response.results.first().map_or(0, |result| result.error_code);
                if let Err(error) = check(&format!("group {}", one.name), reported, None) {
                    cx.report_error(&error);
                    continue;
                }
            }
            deleted.push(one);
        }
        Ok(Each(deleted))
    }
}
