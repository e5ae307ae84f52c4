//! `millrace link move-group`.

use std::time::{Duration, Instant};

use clap::Args;
use millrace_client::Client;
use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{AlterLinksRequest, link_action};
use serde::Serialize;
use tokio::time::sleep;

use super::options::LINKED;
use super::requests::{POLL_INTERVAL, coordinator, describe};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Progress, Summary};
use crate::terminal::DryRun;
use crate::text::{some, visible};

/// Copy the offsets of groups for the last time, so that their consumers can move before the promotion.
///
/// Stop the consumers at the source first. The command waits until a group has no members there, and has the same
/// offsets here. From then on the link leaves the group alone, and reports any later commit at the source.
#[derive(Debug, Args)]
pub struct MoveGroup {
    /// Name of the link
    name: String,
    /// Consumer, streams or share groups
    #[arg(required = true)]
    groups: Vec<String>,
    /// Let the groups follow the source again. What they have read here is not copied there
    #[arg(long)]
    back: bool,
    /// For consumers that already run here: keep their progress, instead of returning to the source's offsets
    #[arg(long, conflicts_with = "back")]
    keep_offsets: bool,
    /// Give up after this long
    #[arg(long, value_name = "SECONDS", default_value_t = 180)]
    max_wait: u64,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Moved {
    link: String,
    groups: Vec<String>,
    dry_run: bool,
}

impl Subcommand for MoveGroup {
    type Output = Summary<Moved>;
    const EXAMPLES: &'static [Example] =
        &[example("millrace link move-group old billing").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Moved>, Error> {
        self.apply(cx.cluster().await?).await?;

        let dry_run = self.only.dry_run;
        let outcome = match (self.back, dry_run) {
            (false, false) if self.keep_offsets => "moved",
            (false, false) => "moved with the source's offsets; start the consumers on this cluster",
            (false, true) => "would be moved",
            (true, false) => "follow the source again",
            (true, true) => "would follow the source again",
        };
        let line = format!("group(s) {} {outcome}", some(self.groups.clone()));
        Ok(Summary { line, name: self.name.clone(), value: Moved { link: self.name, groups: self.groups, dry_run } })
    }
}

impl MoveGroup {
    async fn apply(&self, client: &Client) -> Result<(), Error> {
        let request = AlterLinksRequest {
            action: if self.back { link_action::RETURN_GROUPS } else { link_action::MOVE_GROUPS },
            name: self.name.clone(),
            topics: self.groups.clone(),
            is_forced: self.keep_offsets,
            validate_only: self.only.dry_run,
            ..Default::default()
        };
        let began = Instant::now();
        let progress = Progress::items(0, "groups");
        let mut noticed = String::new();

        loop {
            let link = describe(client, &self.name).await?;
            let response = coordinator(client, &link).await?.send(&request).await?;
            if response.error_code != ErrorCode::OffsetNotAvailable.code() {
                return check(&format!("link {}", self.name), response.error_code, response.error_message.as_deref());
            }

            let cause = response.error_message.unwrap_or_default();
            if began.elapsed() >= Duration::from_secs(self.max_wait) {
                let what = format!("gave up after {} s: {cause}", self.max_wait);
                return Err(Error::failed(what, "Remove the cause, and repeat this. The other groups may have moved."));
            }
            if cause != noticed {
                progress.line(&visible(cause.clone()));
                noticed = cause;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
