//! KCL applications and event source mappings in `millrace group`.

use millrace_admin::groups::aws::{self, Consumer, ShardLag};
use millrace_admin::groups::{Listing, list};
use millrace_client::Client;
use serde::Serialize;

use crate::error::Error;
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
            page.line("A shard's lag is known once its checkpoint is a sequence number of a stream in this cluster.");
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

/// Whether a Kafka group has the name. FindCoordinator would create the offsets topic.
pub async fn is_listed(client: &Client, name: &str) -> bool {
    for broker in client.brokers().await.unwrap_or_default() {
        if list(client, &broker).await.is_ok_and(|groups| groups.iter().any(|group| group.name == name)) {
            return true;
        }
    }
    false
}

/// Refuses a name that only a KCL application or a mapping has, because their checkpoints are not a group's offsets.
pub async fn require_kafka_group(client: &Client, name: &str) -> Result<(), Error> {
    let consumers = aws::describe(client, Some(name)).await.unwrap_or_default().found;
    let Some(consumer) = consumers.first() else { return Ok(()) };
    if is_listed(client, name).await {
        return Ok(());
    }

    let (kind, remedy) = match consumer.function {
        Some(_) => {
            ("an event source mapping", "Run `aws lambda delete-event-source-mapping`, and create another if needed.")
        }
        None => ("a KCL application", "To start it again, stop its workers and run `aws dynamodb delete-table`."),
    };
    Err(Error::failed(format!("{name} is {kind}, and has no Kafka offsets"), remedy))
}
