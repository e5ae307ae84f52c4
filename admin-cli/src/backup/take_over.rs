//! `millrace backup take-over`.

use clap::Args;
use millrace_wire::extensions::{TakeOverBucketRequest, TakeOverBucketResponse};
use serde::Serialize;

use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Page, Render};
use crate::terminal::Destructive;
use crate::timestamp::second;

/// Make this cluster the owner of its bucket of tiered storage.
///
/// A cluster from a backup, from copied directories or from a recovered quorum only reads its bucket. Run this once it
/// replaces the original, and never on a clone. It also gets the bucket back from a restored cluster, decides between two
/// volume snapshots, and replaces a lost claim. It lists all objects, so a large bucket needs a longer --timeout.
#[derive(Debug, Args)]
pub struct TakeOver {
    /// Continue although the bucket lacks records of this cluster
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct TakenOver {
    dry_run: bool,
    /// Nothing had to change.
    was_owner: bool,
    /// The newest snapshot of the former owner.
    snapshot_ms: Option<i64>,
    missing_records: Vec<String>,
}

impl TakenOver {
    fn new(response: TakeOverBucketResponse, dry_run: bool) -> TakenOver {
        let snapshot_ms = Some(response.snapshot_ms).filter(|ms| *ms >= 0);
        TakenOver { dry_run, was_owner: response.was_owner, snapshot_ms, missing_records: response.missing_records }
    }

    fn losses(&self) -> Vec<String> {
        let mut lines =
            Vec::from_iter(self.snapshot_ms.map(|ms| format!("The bucket's newest snapshot is of {}.", second(ms))));
        lines.push("Every other copy of this cluster stops uploading, and loses its snapshots and all records that it has evicted.".to_owned());
        lines.push("Uploaded records that this cluster does not know are deleted.".to_owned());
        lines.extend(self.missing_records.iter().map(|records| format!("The bucket lacks records of {records}.")));
        lines
    }
}

impl Render for TakenOver {
    fn page(&self, page: &mut Page) {
        if self.was_owner {
            return page.line("this cluster already owns the bucket");
        }

        for line in self.losses() {
            page.line(line);
        }
        if self.dry_run && !self.missing_records.is_empty() {
            return page.line("the bucket would be taken over only with --accept-loss");
        }
        page.line(if self.dry_run { "the bucket would be taken over" } else { "the bucket is taken over" });
    }

    fn names(&self) -> Vec<String> {
        Vec::new()
    }
}

impl Subcommand for TakeOver {
    type Output = TakenOver;

    const EXAMPLES: &'static [Example] = &[example("millrace backup take-over --dry-run").on(Stage::Tiered)];

    async fn run(self, cx: &mut Cx) -> Result<TakenOver, Error> {
        let client = cx.cluster().await?;
        let dry_run = self.guard.dry_run();
        let mut request = TakeOverBucketRequest { validate_only: true, accepts_loss: self.accept_loss };

        if self.guard.shows_losses() {
            let plan = TakenOver::new(client.take_over_bucket(&request).await?, dry_run);
            if dry_run || plan.was_owner {
                return Ok(plan);
            }
            self.guard.confirm(&plan.losses().join(" "))?;
        }

        request.validate_only = false;
        Ok(TakenOver::new(client.take_over_bucket(&request).await?, dry_run))
    }
}
