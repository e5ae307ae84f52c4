//! `millrace user delete`.

use clap::Args;
use millrace_security::sasl::Mechanism;
use serde::Serialize;

use super::list::Listed;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Each, Summary, warn};
use crate::terminal::Destructive;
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
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Deleted {
    #[serde(flatten)]
    user: Listed,
    dry_run: bool,
}

impl Subcommand for Delete {
    type Output = Each<Summary<Deleted>>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace user delete alice --yes").given(&["echo wonderland | millrace user create alice"])];

    async fn run(self, cx: &mut Cx) -> Result<Each<Summary<Deleted>>, Error> {
        let found = cx.cluster().await?.describe_scram_users(Some(&self.users)).await?;
        if let Some(missing) = self.users.iter().find(|name| !found.contains_key(*name)) {
            let remedy = "Run `millrace user list` to see the users.";
            return Err(Error::failed(format!("user {missing} does not exist"), remedy));
        }

        if let Some((Mechanism::Scram(_), own)) = &cx.cluster().await?.config().security.sasl
            && found.contains_key(&own.user)
        {
            warn(&format!(
                "You are authenticated as {}, and will be locked out. Only another user with Alter on the cluster can \
                 create it again; --add-scram has no effect on an existing cluster.",
                own.user
            ));
        }

        let names: Vec<&str> = found.keys().map(String::as_str).collect();
        self.guard
            .confirm(&format!("These users will no longer be able to authenticate: {}.", visible(names.join(", "))))?;

        let mut deleted = Vec::new();
        for (name, credentials) in found {
            if !self.guard.dry_run()
                && let Err(error) =
                    cx.cluster().await?.delete_scram_credentials(&name, &credentials).await.map_err(Error::from)
            {
                cx.report_error(&error);
                continue;
            }
            let value = Deleted { user: Listed::new(name.clone(), &credentials), dry_run: self.guard.dry_run() };
            deleted.push(Summary { line: format!("user {name} {}", self.guard.deleted()), name, value });
        }

        Ok(Each(deleted))
    }
}
