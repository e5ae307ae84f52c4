//! `millrace txn abort`.

use clap::Args;
use serde::Serialize;

use super::{COMMITTED, OPEN_STATES};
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
    /// The producer id of a hanging transaction, as `millrace doctor` reports it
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
        let (name, (producer_id, partitions)) = match (&self.id, self.producer.unwrap_or_default()) {
            (Some(id), _) => (id.clone(), self.by_id(cx, id).await?),
            (None, producer) => (format!("producer {producer}"), (producer, self.hanging(cx, producer).await?)),
        };
        let line = match (partitions, self.guard.dry_run()) {
            (0, _) => format!("{name} has no ongoing transaction"),
            (_, true) => format!("the transaction of {name} would be aborted in {partitions} partition(s)"),
            (_, false) => format!("the transaction of {name} was aborted in {partitions} partition(s)"),
        };
        Ok(Summary { name, line, value: Aborted { producer_id, partitions, dry_run: self.guard.dry_run() } })
    }
}

impl Abort {
    async fn by_id(&self, cx: &mut Cx, id: &str) -> Result<(i64, usize), Error> {
        let client = cx.cluster().await?;
        let coordinator = client.transaction_coordinator(id).await?;
        let txn = client.describe_transaction(&coordinator, id).await?;
        if txn.transaction_state.starts_with("Prepare") {
            let what = format!("the transaction is in state {}, so its outcome is decided", &*txn.transaction_state);
            return Err(Error::failed(
                what,
                format!(
                    "It ends once its markers are written. If it stays, read the log of broker {}.",
                    coordinator.id
                ),
            ));
        }

        if &*txn.transaction_state != "Ongoing" {
            return Ok((txn.producer_id.0, 0));
        }

        self.guard.confirm(&format!(
            "The transaction of {} will be aborted, and its producer fenced.",
            visible(id.to_owned())
        ))?;
        if !self.guard.dry_run() {
            client.fence_producer(&coordinator, id, txn.transaction_timeout_ms).await?;
        }
        Ok((txn.producer_id.0, txn.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>().max(1)))
    }

    async fn hanging(&self, cx: &mut Cx, producer: i64) -> Result<usize, Error> {
        let client = cx.cluster().await?;
        let mut open = client.open_transactions(None).await?;
        open.retain(|open| open.producer.producer_id.0 == producer);

        // A marker here and another from the coordinator could commit one part of the transaction and abort the other.
        let known = client.list_transactions(&client.brokers().await?, &OPEN_STATES).await?;
        if let Some(txn) = known.iter().find(|txn| txn.producer_id == producer) {
            let what = format!("producer {producer} has an open transaction with the id {}", txn.id);
            return Err(Error::failed(what, "Abort it by that id."));
        }

        if !open.is_empty() {
            self.guard.confirm(&format!("The hanging transaction of producer {producer} will be aborted."))?;
        }
        for open in open.iter().filter(|_| !self.guard.dry_run()) {
            client.abort_in_partition(open).await?;
        }
        Ok(open.len())
    }
}
