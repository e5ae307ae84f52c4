//! Aborts a transaction through its coordinator, or a hanging one in its partitions.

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
            return Ok(Abort { producer_id, partitions: 0, action: Action::Nothing });
        }

        let partitions = txn.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>().max(1);
        let action = Action::Fence { id: id.to_owned(), coordinator, timeout_ms: txn.transaction_timeout_ms };
        Ok(Abort { producer_id, partitions, action })
    }

    /// Changes nothing.
    ///
    /// # Errors
    /// A coordinator may own the transaction. Its marker and this one could commit one part and abort the other.
    pub async fn hanging(client: &Client, producer_id: i64) -> Result<Abort, Error> {
        let survey = survey(client, None, Deadline::NONE).await?;
        let mut blocked = Vec::new();
        for open in survey.open.into_iter().filter(|open| open.producer_id == producer_id) {
            match &open.owner {
                Owner::Coordinator(listing, _) => {
                    let what = format!("producer {producer_id} has an open transaction with the id {}", listing.id);
                    return Err(Error::failed(visible(what), "Abort it by that id."));
                }
                Owner::Hidden => {
                    return Err(Error::failed(format!("{}, so it may not hang", open.what()), open.remedy()));
                }
                Owner::Nobody | Owner::Unconfirmed => blocked.extend(open.blocked),
            }
        }

        if let Some(error) = survey.errors.into_iter().next() {
            return Err(error);
        }
        Ok(Abort { producer_id, partitions: blocked.len(), action: Action::WriteMarkers(blocked) })
    }

    pub async fn apply(&self, client: &Client) -> Result<(), Error> {
        match &self.action {
            Action::Nothing => {}
            Action::Fence { id, coordinator, timeout_ms } => {
                client.fence_producer(coordinator, id, *timeout_ms).await?
            }
            Action::WriteMarkers(blocked) => {
                for one in blocked {
                    client.abort_in_partition(one).await?;
                }
            }
        }
        Ok(())
    }
}
