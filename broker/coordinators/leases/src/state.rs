//! The state machine: all tables, and the commands on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_coordinator::{DeferredResponse, Effects, Event, Now, Records, ReplayRecord, RuntimeConfig, StateMachine};
use millrace_metadata::ErrorCode;

use crate::codec::{self, DecodeError};
use crate::command::{Changed, Command, Definition, Outcome, Refusal, Token, Write};
use crate::item::{EncodedItem, Item};
use crate::limits::{
    MAX_TABLE_BYTES, MAX_TABLES, MAX_TOKENS, MAX_TOTAL_BYTES, MAX_TRANSACTION_TREE_BYTES, MIN_ITEM_WEIGHT,
    TOKEN_LIFETIME_MS, share,
};
use crate::records::{Key, RECORD_OVERHEAD, UsedToken};
use crate::table::{Items, Table, weight};
use crate::writes::{Prepared, prepare};

const EXPIRATION_INTERVAL_MS: i64 = 60_000;
/// Of a batch: its header, and the record of a token.
const BATCH_RESERVE_BYTES: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub commit_timeout: Duration,
    pub max_batch_bytes: usize,
}

pub struct State {
    settings: Arc<Settings>,
    pub tables: BTreeMap<String, Table>,
    /// The items by table id, until the load ends. After compaction they can precede their table.
    replayed: BTreeMap<u64, Items>,
    tokens: BTreeMap<String, UsedToken>,
    /// Of all tables.
    bytes: usize,
}

impl State {
    pub fn new(settings: Arc<Settings>) -> State {
        State { settings, tables: BTreeMap::new(), replayed: BTreeMap::new(), tokens: BTreeMap::new(), bytes: 0 }
    }

    pub fn execute(&mut self, command: &Command, now_ms: i64, out: &mut Records) -> Result<Outcome, Refusal> {
        match command {
            Command::CreateTable { name, .. } if self.tables.contains_key(name) => {
                Err(Refusal::TableExists(name.clone()))
            }
            Command::CreateTable { definition, .. } if !self.has_room_for_table(&definition.creator) => {
                Err(Refusal::TooManyTables)
            }
            Command::CreateTable { name, definition } => Ok(self.define(name, definition, Items::new(), out)),
            Command::DescribeTable { name } => Ok(Outcome::Table(self.table(name)?.describe())),
            Command::AlterTable { name, definition } => {
                let table = self.take(name, definition.id, definition.version.wrapping_sub(1))?;
                Ok(self.define(name, definition, table.items, out))
            }
            Command::DeleteTable { name, id, version } => {
                let table = self.take(name, *id, *version)?;
                // First, because the tombstones of the items may fill several batches.
                Key::Table(name).delete(out);
                delete_items(*id, &table.items, out);
                Ok(Outcome::Table(table.describe()))
            }
            Command::ListTables => Ok(Outcome::Tables(self.tables.keys().cloned().collect())),
            Command::Write { writes, token: None } => self.write(writes, out),
            Command::Write { writes, token: Some(token) } => self.write_once(writes, token, now_ms, out),
            Command::Read { table, selection, after, limit, .. } => {
                self.table(table)?.read(selection, after.as_ref(), *limit).map(Outcome::Page)
            }
        }
    }

    fn table(&self, name: &str) -> Result<&Table, Refusal> {
        self.tables.get(name).ok_or_else(|| Refusal::NoSuchTable(name.to_owned()))
    }

    fn take(&mut self, name: &str, id: u64, version: u64) -> Result<Table, Refusal> {
        let current = &self.table(name)?.definition;
        if current.id != id || current.version != version {
            return Err(Refusal::StaleDefinition);
        }

        let table = self.tables.remove(name).unwrap_or_default();
        self.bytes -= table.bytes;
        Ok(table)
    }

    fn define(&mut self, name: &str, definition: &Definition, items: Items, out: &mut Records) -> Outcome {
        let table = Table::new(definition.clone(), items);
        let description = table.describe();

        Key::Table(name).put(out, definition);
        self.bytes += table.bytes;
        self.tables.insert(name.to_owned(), table);
        Outcome::Table(description)
    }

    fn write_once(
        &mut self,
        writes: &[Write],
        token: &Token,
        now_ms: i64,
        out: &mut Records,
    ) -> Result<Outcome, Refusal> {
        let table = writes.first().and_then(|write| self.tables.get(&write.table));
        let creator = table.and_then(|table| table.definition.creator.clone());

        match self.tokens.get(&token.text) {
            Some(used) if used.digest == token.digest => return Ok(Outcome::Written(Vec::new())),
            Some(_) => return Err(Refusal::TokenMismatch),
            None if !self.has_room_for_token(&creator) => return Err(Refusal::TooManyTokens),
            None => {}
        }

        let outcome = self.write(writes, out)?;
        let used = UsedToken { digest: token.digest, at_ms: now_ms, creator };
        Key::Token(&token.text).put(out, &used);
        self.tokens.insert(token.text.clone(), used);
        Ok(outcome)
    }

    fn write(&mut self, writes: &[Write], out: &mut Records) -> Result<Outcome, Refusal> {
        let prepared = self.prepare_all(writes)?;
        let failed = prepared.iter().enumerate().filter(|(_, one)| !one.is_condition_met);
        let failed: Vec<_> = failed.map(|(index, one)| (index, one.old_item().cloned())).collect();
        if !failed.is_empty() {
            return Err(Refusal::ConditionFailed(failed));
        }
        self.check_space(&prepared)?;

        let changes = prepared.into_iter().map(|one| self.apply(&one, out));
        Ok(Outcome::Written(changes.collect()))
    }

    fn prepare_all<'a>(&self, writes: &'a [Write]) -> Result<Vec<Prepared<'a>>, Refusal> {
        let max_bytes = self.settings.max_batch_bytes.saturating_sub(BATCH_RESERVE_BYTES);
        let mut all = Vec::new();
        let mut keys = BTreeSet::new();
        let mut bytes = 0;
        let mut tree_bytes = 0;

        for write in writes {
            if tree_bytes > MAX_TRANSACTION_TREE_BYTES {
                return Err(Refusal::TooManyValues(MAX_TRANSACTION_TREE_BYTES));
            }

            let one = prepare(self.table(&write.table)?, write)?;
            tree_bytes += one.tree_bytes();
            if !keys.insert((&write.table, one.key.clone())) {
                return Err(Refusal::RepeatedItem);
            }

            // One batch commits the writes together. Counting the old items also bounds the response.
            let new_bytes = one.new_item().map_or(0, |item| item.0.len());
            let old_bytes = one.old_item().map_or(0, |item| item.0.len());
            bytes += RECORD_OVERHEAD + one.key.len() + new_bytes.max(old_bytes);
            if bytes > max_bytes {
                return Err(Refusal::BatchTooLarge(self.settings.max_batch_bytes));
            }
            all.push(one);
        }
        Ok(all)
    }

    /// A write that adds no bytes passes even at the limit.
    fn check_space(&self, prepared: &[Prepared<'_>]) -> Result<(), Refusal> {
        let mut growth: BTreeMap<&str, isize> = BTreeMap::new();
        for one in prepared {
            let added = weight(&one.key, one.new_item()).cast_signed() - weight(&one.key, one.old_item()).cast_signed();
            *growth.entry(&one.write.table).or_default() += added;
        }

        let mut by_creator: BTreeMap<&Option<String>, isize> = BTreeMap::new();
        for (name, added) in &growth {
            let table = self.table(name)?;
            if exceeds(table.bytes, *added, MAX_TABLE_BYTES) {
                return Err(Refusal::TableFull((*name).to_owned()));
            }
            *by_creator.entry(&table.definition.creator).or_default() += added;
        }

        let fits = by_creator.into_iter().all(|(creator, added)| added <= 0 || self.has_room_for_bytes(creator, added));
        if fits { Ok(()) } else { Err(Refusal::StorageFull) }
    }

    /// Whether the table cannot take another lease.
    pub fn is_full(&self, table: &Table) -> bool {
        let added = MIN_ITEM_WEIGHT.cast_signed();
        exceeds(table.bytes, added, MAX_TABLE_BYTES) || !self.has_room_for_bytes(&table.definition.creator, added)
    }

    fn tables_of(&self, creator: &Option<String>) -> impl Iterator<Item = &Table> {
        self.tables.values().filter(move |table| table.definition.creator == *creator)
    }

    fn has_room_for_bytes(&self, creator: &Option<String>, added: isize) -> bool {
        has_room(MAX_TOTAL_BYTES, self.bytes, added, || self.tables_of(creator).map(|table| table.bytes).sum())
    }

    fn has_room_for_table(&self, creator: &Option<String>) -> bool {
        has_room(MAX_TABLES, self.tables.len(), 1, || self.tables_of(creator).count())
    }

    fn has_room_for_token(&self, creator: &Option<String>) -> bool {
        has_room(MAX_TOKENS, self.tokens.len(), 1, || {
            self.tokens.values().filter(|used| used.creator == *creator).count()
        })
    }

    fn apply(&mut self, one: &Prepared<'_>, out: &mut Records) -> Changed {
        let changed = Changed { old: one.old_item().cloned(), new: one.new_item().cloned() };
        let Some(table) = self.tables.get_mut(&one.write.table).filter(|_| changed.old != changed.new) else {
            return changed;
        };

        let key = Key::Item { table: table.definition.id, key: &one.key };
        match &changed.new {
            Some(item) => key.put_encoded(out, &item.0),
            None => key.delete(out),
        }

        let absent = Item::new();
        let old = one.old.as_ref().map_or(&absent, |version| &version.decoded);
        self.bytes -= table.bytes;
        table.replace(&one.key, old, one.new.as_ref().map(|version| (version.encoded.clone(), &version.decoded)));
        self.bytes += table.bytes;
        changed
    }
}

/// Counts one user's part of `used` only if it can matter.
fn has_room(limit: usize, used: usize, added: isize, own: impl FnOnce() -> usize) -> bool {
    if !exceeds(used, added, share(limit, 0)) {
        return true;
    }

    let own = own();
    !exceeds(own, added, share(limit, used - own))
}

fn exceeds(bytes: usize, added: isize, limit: usize) -> bool {
    added > 0 && bytes.saturating_add_signed(added) > limit
}

fn delete_items(table: u64, items: &Items, out: &mut Records) {
    for key in items.keys() {
        Key::Item { table, key }.delete(out);
    }
}

/// No request is parked.
pub enum NoResponse {}

impl DeferredResponse for NoResponse {
    fn send(self, _: Result<(), ErrorCode>) {}
}

impl StateMachine for State {
    type Config = Settings;
    type Response = NoResponse;
    type ReplayError = DecodeError;

    fn runtime_config(settings: &Settings) -> RuntimeConfig {
        let Settings { commit_timeout, max_batch_bytes } = *settings;
        RuntimeConfig { commit_timeout, max_batch_bytes, expiration_interval_ms: EXPIRATION_INTERVAL_MS }
    }

    fn configure(&mut self, settings: Arc<Settings>) {
        self.settings = settings;
    }

    fn replay(&mut self, record: ReplayRecord, _: Now) -> Result<(), DecodeError> {
        match (Key::decode(record.key.as_deref().unwrap_or_default())?, record.value) {
            (Key::Table(name), Some(value)) => {
                self.tables.insert(name.to_owned(), Table::new(codec::decode(&value)?, Items::new()));
            }
            (Key::Table(name), None) => drop(self.tables.remove(name)),
            (Key::Item { table, key }, Some(value)) => {
                // A slice would keep its whole batch in memory.
                let item = EncodedItem(Bytes::copy_from_slice(&value));
                self.replayed.entry(table).or_default().insert(key.to_owned(), item);
            }
            (Key::Item { table, key }, None) => drop(self.replayed.get_mut(&table).and_then(|items| items.remove(key))),
            (Key::Token(token), Some(value)) => _ = self.tokens.insert(token.to_owned(), codec::decode(&value)?),
            (Key::Token(token), None) => _ = self.tokens.remove(token),
            (Key::Barrier, _) => {}
        }
        Ok(())
    }

    fn on_loaded(&mut self, _: Now, out: &mut Effects<NoResponse>) {
        let mut replayed = std::mem::take(&mut self.replayed);
        for table in self.tables.values_mut() {
            *table = Table::new(table.definition.clone(), replayed.remove(&table.definition.id).unwrap_or_default());
            self.bytes += table.bytes;
        }

        // Finishes the deletions that a failover interrupted.
        for (id, items) in replayed {
            delete_items(id, &items, &mut out.records);
        }
    }

    fn tick(&mut self, _: Now, _: &mut Effects<NoResponse>) {}

    fn next_deadline(&self) -> Option<i64> {
        None
    }

    fn expire(&mut self, now: Now, out: &mut Effects<NoResponse>) {
        for (token, _) in self.tokens.extract_if(.., |_, used| now.wall_ms - used.at_ms > TOKEN_LIFETIME_MS) {
            Key::Token(&token).delete(&mut out.records);
        }
    }

    fn on_unload(&mut self, _: &mut Effects<NoResponse>) {}

    fn log_event(_: i32, event: Event<'_, State>) {
        match event {
            Event::RecordSkipped { offset, error } => {
                tracing::warn!(offset, %error, "skipped a record of the lease tables")
            }
            Event::Loaded { state, bytes } => {
                tracing::info!(tables = state.tables.len(), bytes, "loaded the lease tables")
            }
            Event::Failed(error) => tracing::info!(%error, "reloading the lease tables"),
        }
    }
}
