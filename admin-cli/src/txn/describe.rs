//! `millrace txn describe`.

use clap::Args;
use serde::Serialize;

use super::{COMMITTED, OPEN_STATES};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Page, Render, list};
use crate::timestamp::second;

/// Show the producer, state and partitions of a transactional id.
#[derive(Debug, Args)]
pub struct Describe {
    /// The transactional id
    id: String,
}

#[derive(Debug, Serialize)]
pub struct Described {
    transactional_id: String,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    coordinator: i32,
    timeout_ms: i32,
    /// When the open transaction began, in ms since 1970. Null if there is none.
    started_ms: Option<i64>,
    /// Each as `topic-index`.
    partitions: Vec<String>,
}

impl Render for Described {
    fn page(&self, page: &mut Page) {
        page.fields([
            ("transactional id", self.transactional_id.clone().into()),
            ("state", self.state.clone().into()),
            ("producer", self.producer_id.to_string().into()),
            ("epoch", self.producer_epoch.to_string().into()),
            ("coordinator", self.coordinator.to_string().into()),
            ("timeout", format!("{} ms", self.timeout_ms).into()),
            ("open since", self.started_ms.map_or_else(|| "-".to_owned(), second).into()),
            ("partitions", list(&self.partitions).into()),
        ]);
    }

    fn names(&self) -> Vec<String> {
        vec![self.transactional_id.clone()]
    }
}

impl Subcommand for Describe {
    type Output = Described;

    const EXAMPLES: &'static [Example] = &[example("millrace txn describe checkout").given(COMMITTED)];

    async fn run(self, cx: &mut Cx) -> Result<Described, Error> {
        let client = cx.cluster().await?;
        let coordinator = client.transaction_coordinator(&self.id).await?;
        let txn = client.describe_transaction(&coordinator, &self.id).await?;
        let partitions =
            txn.topics.iter().flat_map(|t| t.partitions.iter().map(|index| format!("{}-{index}", &**t.topic)));

        Ok(Described {
            transactional_id: self.id,
            state: txn.transaction_state.to_string(),
            producer_id: txn.producer_id.0,
            producer_epoch: txn.producer_epoch,
            coordinator: coordinator.id,
            timeout_ms: txn.transaction_timeout_ms,
            started_ms: OPEN_STATES.contains(&&*txn.transaction_state).then_some(txn.transaction_start_time_ms),
            partitions: partitions.collect(),
        })
    }
}
