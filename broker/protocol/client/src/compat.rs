//! The paths and signatures of earlier releases.

use crate::admin::transactions::OpenTransaction;
use crate::{Client, Error};

macro_rules! former_token_source_methods {
    () => {
        #[doc(hidden)]
        fn token(&self) -> BoxFuture<'_, Result<Secret, String>> {
            Box::pin(self.access_token().map_err(|error| error.to_string()))
        }
    };
}

#[doc(hidden)]
impl Client {
    /// The open transactions in the partitions of `topics`, or of all topics. Skips partitions that return an error.
    pub async fn open_transactions(&self, topics: Option<&[String]>) -> Result<Vec<OpenTransaction>, Error> {
        let metadata = self.metadata(topics).await?;
        let mut open = Vec::new();
        for leader in &metadata.brokers {
            open.extend(self.open_transactions_at(&leader.into(), &metadata).await?.open);
        }
        Ok(open)
    }
}

pub(crate) mod in_inter_broker {
    use std::collections::{BTreeMap, BTreeSet};

    use millrace_metadata::Image;
    use millrace_records::Marker;
    use millrace_wire::extensions::MarkerAttempt;

    use crate::inter_broker::{PartitionCodes, TxnWriter, add_partitions_to_txn, send_markers};
    use crate::{Connection, Error, TopicPartition};

    pub async fn write_markers(
        connection: &Connection,
        (marker, epoch_per_txn): (Marker, bool),
        partitions: &[TopicPartition],
    ) -> Result<PartitionCodes, Error> {
        send_markers(connection, marker, epoch_per_txn, partitions, MarkerAttempt::default()).await
    }

    pub async fn add_partitions(
        connection: &Connection,
        (transactional_id, producer_id, producer_epoch): (&str, i64, i16),
        partitions: &BTreeMap<String, BTreeSet<i32>>,
        verify_only: bool,
    ) -> Result<PartitionCodes, Error> {
        let writer = TxnWriter { transactional_id, producer_id, producer_epoch };
        add_partitions_to_txn(connection, writer, partitions, &Image::default(), verify_only).await
    }
}
