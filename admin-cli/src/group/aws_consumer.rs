//! How `millrace group describe` shows a KCL application or an event source mapping.

use millrace_admin::groups::Listing;
use millrace_admin::groups::aws::{Consumer, ShardLag};
use serde::Serialize;

use crate::output::{Columns, Page, Render, Row};

#[derive(Debug, Serialize)]
pub struct DescribedConsumer {
    name: String,
    /// kcl or lambda.
    #[serde(rename = "type")]
    kind: String,
    state: String,
    /// A broker ID; -1 if no broker runs the mapping.
    coordinator: i32,
    function: Option<String>,
    error: Option<String>,
    error_since_ms: Option<i64>,
    shards: Vec<ShardLag>,
    /// The sum over `shards`; null if there are none, or if any lag is unknown.
    lag: Option<i64>,
}

impl DescribedConsumer {
    pub fn new(consumer: Consumer) -> DescribedConsumer {
        let lag = consumer.lag();
        let Consumer { listing, coordinator, function, error, error_since_ms, shards } = consumer;
        let Listing { name, kind, state, .. } = listing;
        DescribedConsumer { name, kind, state, coordinator, function, error, error_since_ms, shards, lag }
    }
}

impl Row for ShardLag {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |shard| shard.topic.clone());
        columns.text("SHARD", |shard| shard.shard.clone());
        columns.number("PARTITION", |shard| shard.partition);
        columns.number("COMMITTED", |shard| shard.committed);
        columns.number("END", |shard| shard.end);
        columns.number("LAG", |shard| shard.lag);
        columns
            .text("READ BY", |shard| if shard.finished { Some("(finished)".to_owned()) } else { shard.owner.clone() });
    }
}

impl Render for DescribedConsumer {
    fn page(&self, page: &mut Page) {
        let DescribedConsumer { name, state, coordinator, function, error, shards, .. } = self;
        let kind = function
            .as_ref()
            .map_or("KCL application".to_owned(), |name| format!("event source mapping of function {name}"));
        let state = error.as_ref().map_or(state.clone(), |error| format!("{state} ({error})"));

        page.gap();
        page.fields([
            ("group", name.as_str().into()),
            ("type", kind.into()),
            ("state", state.into()),
            ("coordinator", Some(*coordinator).filter(|id| *id >= 0).into()),
            ("total lag", self.lag.into()),
        ]);
        page.section(shards);
        if shards.iter().any(|shard| shard.committed.is_none() && !shard.finished) {
            page.line("A shard's lag is known once the application has stored a checkpoint.");
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}
