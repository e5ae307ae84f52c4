//! Checks a compacted topic that transactions write to. Each writes the same records to every partition: a key that
//! stays, a temporary key, and a tombstone for the temporary key of its producer's last commit.

use std::collections::BTreeSet;

use super::TxnOutcome;

/// The keys of one partition that have a value.
pub type Table = BTreeSet<String>;

#[derive(Clone, Copy, Debug)]
pub struct TableTxn {
    pub number: u32,
    /// The transaction whose temporary key this one deletes.
    pub previous: Option<u32>,
    pub outcome: TxnOutcome,
}

impl TableTxn {
    pub fn written_keys(&self) -> [String; 2] {
        [format!("kept-{}", self.number), format!("temporary-{}", self.number)]
    }

    pub fn deleted_key(&self) -> Option<String> {
        self.previous.map(|number| format!("temporary-{number}"))
    }
}

/// Every table, of any partition and replica, must hold exactly the result of the committed transactions. The first one
/// decides the unknown outcomes. `txns` are in the order of each producer.
pub fn check_tables(txns: &[TableTxn], tables: &[(String, Table)]) -> anyhow::Result<()> {
    let is_committed = |txn: &&TableTxn| match txn.outcome {
        TxnOutcome::Committed => true,
        TxnOutcome::Aborted => false,
        TxnOutcome::Unknown => tables[0].1.contains(&txn.written_keys()[0]),
    };
    let mut expected = Table::new();
    for txn in txns.iter().filter(is_committed) {
        expected.extend(txn.written_keys());
        if let Some(key) = txn.deleted_key() {
            expected.remove(&key);
        }
    }

    for (replica, table) in tables {
        let lost = Vec::from_iter(expected.difference(table));
        let revived = Vec::from_iter(table.difference(&expected));
        anyhow::ensure!(
            *table == expected,
            "{replica} lacks {lost:?}, and has the aborted or deleted keys {revived:?}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_lost_torn_aborted_or_revived_key_is_found() {
        let txns = [
            TableTxn { number: 1, previous: None, outcome: TxnOutcome::Committed },
            TableTxn { number: 2, previous: Some(1), outcome: TxnOutcome::Aborted },
            TableTxn { number: 3, previous: Some(1), outcome: TxnOutcome::Unknown },
        ];
        let right = Table::from(["kept-1", "kept-3", "temporary-3"].map(str::to_owned));
        let check = |other: Table| check_tables(&txns, &[("a".into(), right.clone()), ("b".into(), other)]);
        assert!(check(right.clone()).is_ok());

        for key in txns.iter().flat_map(TableTxn::written_keys) {
            assert!(check(&right ^ &Table::from([key.clone()])).is_err(), "{key}");
        }
    }
}
