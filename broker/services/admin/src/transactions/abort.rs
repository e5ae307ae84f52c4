//! Aborts a transaction through its coordinator, or a hanging one in its partitions.

use std::collections::BTreeSet;

use millrace_client::{Broker, Client};

use super::open::{Blocked, ONGOING, Owner, survey};
use crate::deadline::Deadline;
use crate::error::Error;
use crate::text::visible;

/// What an abort would do.
#[derive(Debug)]
pub struct Abort {
    pub producer_id: i64,
    /// The partitions of the transaction; 0 if none is open.
    pub partitions: usize,
    /// Why the transaction may also hang in other partitions.
    pub unchecked: Vec<Error>,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Nothing,
    Fence { id: String, coordinator: Broker, timeout_ms: i32 },
    WriteMarkers(Vec<Blocked>),
}

impl Abort {
    /// Changes nothing.
    pub async fn by_id(client: &Client, id: &str) -> Result<Abort, Error> {
        let coordinator = client.transaction_coordinator(id).await?;
        let txn = client.describe_transaction(&coordinator, id).await?;
        let producer_id = txn.producer_id.0;
        let state = &*txn.transaction_state;

        if state.starts_with("Prepare") {
            let what = format!("the transaction is in state {state}, so its outcome is decided");
            let remedy = format!(
                "It ends once its markers are written. If it stays, read the log of broker {}.",
                coordinator.id
            );
            return Err(Error::failed(what, remedy));
        }
        if state != ONGOING {
            return Ok(Abort { producer_id, partitions: 0, unchecked: Vec::new(), action: Action::Nothing });
        }

        let partitions = txn.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>().max(1);
        let action = Action::Fence { id: id.to_owned(), coordinator, timeout_ms: txn.transaction_timeout_ms };
        Ok(Abort { producer_id, partitions, unchecked: Vec::new(), action })
    }

    /// Changes nothing.
    ///
    /// # Errors
    /// A coordinator may own the transaction. Its marker and this one could commit one part and abort the other.
    pub async fn hanging(client: &Client, producer_id: i64) -> Result<Abort, Error> {
        let survey = survey(client, None, Deadline::NONE).await?;
        let mut blocked = Vec::new();
        let mut owned = None;
        for open in survey.open.into_iter().filter(|open| open.producer_id == producer_id) {
            match open.owner {
                Owner::Coordinator(listing, _) => owned = Some(listing.id),
                Owner::Hidden => {
                    return Err(Error::failed(format!("{}, so it may not hang", open.what()), open.remedy()));
                }
                Owner::Nobody | Owner::Unconfirmed => blocked.extend(open.blocked),
            }
        }

        // A running producer can have a transaction in some partitions, and an earlier one that hangs in others.
        if let Some(id) = owned.filter(|_| blocked.is_empty()) {
            let what = format!("producer {producer_id} has an open transaction with the id {id}");
            return Err(Error::failed(visible(what), "Abort it by that id."));
        }
        if let Some(error) = survey.errors.into_iter().next() {
            return Err(error);
        }

        let mut unchecked: Vec<Error> = survey.denied.into_iter().chain(survey.offline).collect();
        if blocked.is_empty() && !unchecked.is_empty() {
            return Err(unchecked.remove(0));
        }
        Ok(Abort { producer_id, partitions: blocked.len(), unchecked, action: Action::WriteMarkers(blocked) })
    }

    pub async fn apply(&self, client: &Client) -> Result<(), Error> {
        match &self.action {
            Action::Nothing => {}
            Action::Fence { id, coordinator, timeout_ms } => {
                client.fence_producer(coordinator, id, *timeout_ms).await?
            }
            Action::WriteMarkers(blocked) => {
                self.check_unchanged(client, blocked).await?;
                for one in blocked {
                    client.abort_in_partition(one).await?;
                }
            }
        }
        Ok(())
    }

    /// While the user confirms, the producer can add one of the partitions to a new transaction.
    async fn check_unchanged(&self, client: &Client, confirmed: &[Blocked]) -> Result<(), Error> {
        let start = |one: &Blocked| (one.partition.clone(), one.producer.current_txn_start_offset);
        let confirmed: BTreeSet<_> = confirmed.iter().map(start).collect();

        let action = Abort::hanging(client, self.producer_id).await?.action;
        if matches!(action, Action::WriteMarkers(now) if BTreeSet::from_iter(now.iter().map(start)) == confirmed) {
            return Ok(());
        }
        Err(Error::failed("the transaction has changed, so it was not aborted", "Check its state, and repeat this."))
    }
}
