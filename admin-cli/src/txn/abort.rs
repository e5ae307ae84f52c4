//! `millrace txn abort`.

use clap::Args;
use millrace_admin::transactions;
use serde::Serialize;

use super::COMMITTED;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::Summary;
use crate::terminal::Destructive;
use crate::text::visible;

/// Abort an open transaction, so that read_committed consumers continue.
///
/// Its producer is fenced and must be restarted. Use --producer for a hanging transaction, which no coordinator knows.
#[derive(Debug, Args)]
pub struct Abort {
    /// The transactional id
    #[arg(required_unless_present = "producer")]
    id: Option<String>,
    /// The producer id of a hanging transaction, as `millrace txn list --open` shows it
    #[arg(long, value_name = "ID", conflicts_with = "id")]
    producer: Option<i64>,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Aborted {
    producer_id: i64,
    /// The partitions of the transaction; 0 if none was open.
    partitions: usize,
    dry_run: bool,
}

impl Subcommand for Abort {
    type Output = Summary<Aborted>;

    const EXAMPLES: &'static [Example] = &[example("millrace txn abort checkout --yes").given(COMMITTED)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Aborted>, Error> {
        let client = cx.cluster().await?;
        let producer = self.producer.unwrap_or_default();
        let name = self.id.clone().unwrap_or_else(|| format!("producer {producer}"));
        let (abort, effect) = match &self.id {
            Some(id) => {
                let effect = format!("The transaction of {id} will be aborted, and its producer fenced.");
                (transactions::Abort::by_id(client, id).await?, effect)
            }
            None => {
                let effect = format!("The hanging transaction of {name} will be aborted.");
                (transactions::Abort::hanging(client, producer).await?, effect)
            }
        };

        let dry_run = self.guard.dry_run();
        if abort.partitions > 0 {
            self.guard.confirm(&visible(effect))?;
        }
        if !dry_run {
            abort.apply(client).await?;
        }

        for cause in &abort.unchecked {
            cx.warn(cause);
        }

        let partitions = abort.partitions;
        let line = match (partitions, dry_run) {
            (0, _) => format!("{name} has no ongoing transaction"),
            (_, true) => format!("the transaction of {name} would be aborted in {partitions} partition(s)"),
            (_, false) => format!("the transaction of {name} was aborted in {partitions} partition(s)"),
        };
        Ok(Summary { name, line, value: Aborted { producer_id: abort.producer_id, partitions, dry_run } })
    }
}
