//! `millrace txn list`.

use clap::Args;
use millrace_admin::health::Health;
use millrace_admin::transactions::{Open, survey};
use millrace_client::admin::transactions::Listing;
use serde::Serialize;

use super::COMMITTED;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Row};

/// List transactional ids.
#[derive(Debug, Args)]
pub struct List {
    /// Only those with an open transaction, and the producers of hanging transactions
    #[arg(long)]
    open: bool,
}

/// Without a known coordinator, a transaction has the state Hanging or Unknown, an empty id and the coordinator -1.
#[derive(Debug, Serialize)]
pub struct Listed {
    transactional_id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

impl From<Listing> for Listed {
    fn from(listing: Listing) -> Listed {
        let Listing { id, coordinator, producer_id, state } = listing;
        Listed { transactional_id: id, state, producer_id, coordinator }
    }
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TRANSACTIONAL ID", |txn| txn.transactional_id.clone());
        columns.text("STATE", |txn| txn.state.clone());
        columns.number("PRODUCER", |txn| txn.producer_id.to_string());
        columns.number("COORDINATOR", |txn| (txn.coordinator >= 0).then(|| txn.coordinator.to_string()));
    }

    fn name(&self) -> String {
        if self.coordinator < 0 { format!("producer {}", self.producer_id) } else { self.transactional_id.clone() }
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace txn list").given(COMMITTED), example("millrace txn list --open")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Listed>, Error> {
        let client = cx.cluster().await?;
        if !self.open {
            let all = client.list_transactions(&client.brokers().await?, &[]).await?;
            return Ok(all.into_iter().map(Listed::from).collect());
        }

        let health = Health::fetch(client).await?;
        let survey = survey(client, None, health.incident_deadline()).await?;
        cx.warn_if_stale(&health);
        for error in &survey.errors {
            cx.report_error(error);
        }
        for cause in survey.unchecked() {
            cx.warn(cause);
        }

        let mut rows: Vec<Listed> = survey.open.iter().filter_map(Open::listing).cloned().map(Listed::from).collect();
        for open in survey.open.iter().filter(|open| open.listing().is_none()) {
            cx.warn(&Error::failed(open.what(), open.remedy()));
            let state = open.state().to_owned();
            rows.push(Listed {
                transactional_id: String::new(),
                state,
                producer_id: open.producer_id,
                coordinator: -1,
            });
        }
        Ok(rows)
    }
}
