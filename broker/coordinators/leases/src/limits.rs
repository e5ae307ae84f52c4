//! The limits of lease tables.

/// See [`share`].
pub const MAX_TABLES: usize = 1500;
/// DynamoDB's limit for lists and maps.
pub const MAX_DEPTH: usize = 32;
/// DynamoDB's limit, counted as it does: the names and values of the attributes.
pub const MAX_ITEM_BYTES: usize = 400 << 10;
/// DynamoDB's limit for a partition key.
pub const MAX_KEY_BYTES: usize = 2048;
/// The stored form, in which a number has all its digits.
pub const MAX_ENCODED_ITEM_BYTES: usize = 2 * MAX_ITEM_BYTES;
/// The memory of an item's values when they are decoded: about 10,000 maps, or 130,000 other values.
pub const MAX_TREE_BYTES: usize = 8 << 20;
/// The same for the old and new items of a transaction.
pub const MAX_TRANSACTION_TREE_BYTES: usize = 4 * MAX_TREE_BYTES;
/// A smaller item counts as this much. A lease takes about 700 bytes, so it can change while the tables are full.
pub const MIN_ITEM_WEIGHT: usize = 1280;
/// Memory for the items of one table.
pub const MAX_TABLE_BYTES: usize = 32 << 20;
/// Memory for the items of all tables. See [`share`].
pub const MAX_TOTAL_BYTES: usize = 96 << 20;
/// A page ends with the item that reaches this size.
pub const PAGE_BYTES: usize = 1 << 20;
/// The `max.message.bytes` of a new topic. One batch holds all items of a transaction.
pub const MAX_BATCH_BYTES: usize = 4 << 20;
/// How long a repeated transaction is recognized.
pub const TOKEN_LIFETIME_MS: i64 = 600_000;
/// See [`share`].
pub const MAX_TOKENS: usize = 15_000;

/// The tables that one user has created may take two thirds of what those of others leave of a `limit`.
pub fn share(limit: usize, used_by_others: usize) -> usize {
    limit.saturating_sub(used_by_others) * 2 / 3
}
