//! `millrace configuration diff`.

use clap::Args;

use super::difference::{Difference, differences};
use super::{RevisionRef, revision};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;

/// Compare two revisions.
#[derive(Debug, Args)]
pub struct Diff {
    /// First revision, such as production:1
    #[arg(value_name = "NAME[:REVISION]")]
    from: RevisionRef,
    /// Second revision; the latest if the number is omitted
    #[arg(value_name = "NAME[:REVISION]")]
    to: RevisionRef,
}

impl Subcommand for Diff {
    type Output = Vec<Difference>;

    const EXAMPLES: &'static [Example] = &[example("millrace configuration diff production:1 production:2").given(&[
        "millrace configuration create production -c num.partitions=3",
        "millrace configuration revise production -c num.partitions=6",
    ])];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Difference>, Error> {
        let client = cx.cluster().await?;
        let from = revision(client, &self.from).await?.properties.unwrap_or_default();
        let to = revision(client, &self.to).await?.properties.unwrap_or_default();
        Ok(differences(&from, &to))
    }
}
