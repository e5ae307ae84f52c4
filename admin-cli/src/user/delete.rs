//! `millrace user delete`.

use clap::Args;
use serde::Serialize;

use super::list::Listed;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Each, Page, Render};
use crate::terminal::{Confirmation, DryRun};
use crate::text::visible;

/// Delete SCRAM users.
///
/// Authenticated connections stay open. The users' ACLs and quotas are kept.
#[derive(Debug, Args)]
pub struct Delete {
    /// User names
    #[arg(required = true)]
    users: Vec<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Deleted {
    #[serde(flatten)]
    user: Listed,
    dry_run: bool,
}

impl Render for Deleted {
    fn page(&self, page: &mut Page) {
        let done = if self.dry_run { "would be deleted" } else { "deleted" };
        page.line(format_args!("user {} {done}", self.user.name));
    }

    fn names(&self) -> Vec<String> {
        vec![self.user.name.clone()]
    }
}

impl Subcommand for Delete {
    type Output = Each<Deleted>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace user delete alice --yes").given(&["echo wonderland | millrace user create alice"])];

    async fn run(self, cx: &mut Cx) -> Result<Each<Deleted>, Error> {
        let found = cx.cluster().await?.describe_scram_users(Some(&self.users)).await?;
        if let Some(missing) = self.users.iter().find(|name| !found.contains_key(*name)) {
            let remedy = "Run `millrace user list` to see the users.";
            return Err(Error::failed(format!("user {missing} does not exist"), remedy));
        }
        if !self.only.dry_run {
            let names: Vec<&str> = found.keys().map(String::as_str).collect();
            self.confirmation
                .ask(&format!("These users will no longer be able to authenticate: {}.", visible(names.join(", "))))?;
        }
        let mut deleted = Vec::new();
        for (name, credentials) in found {
            if !self.only.dry_run
                && let Err(error) =
                    cx.cluster().await?.delete_scram_credentials(&name, &credentials).await.map_err(Error::from)
            {
                cx.report_error(&error);
                continue;
            }
            deleted.push(Deleted { user: Listed::new(name, &credentials), dry_run: self.only.dry_run });
        }
        Ok(Each(deleted))
    }
}
