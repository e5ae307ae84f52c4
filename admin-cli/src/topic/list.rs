//! `millrace topic list`.

use clap::Args;
use millrace_admin::health::Health;
use millrace_admin::topics::{Extents, Listed};
use millrace_client::name_of;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Format, Row};
use crate::text::byte_size;

/// List topics.
#[derive(Debug, Args)]
pub struct List {
    /// List only these topics; * matches any text
    patterns: Vec<String>,
    /// Include internal topics
    #[arg(long)]
    internal: bool,
    /// List only topics with offline or under-replicated partitions, or whose state is unknown
    #[arg(long)]
    unhealthy: bool,
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |topic| topic.name.clone());
        columns.number("PARTITIONS", |topic| topic.partitions);
        columns.number("REPLICAS", |topic| topic.replication_factor);
        columns.number("RECORDS", |topic| topic.records);
        columns.number("SIZE", size);
        columns.text("STATE", |topic| match (topic.offline, topic.under_replicated) {
            _ if topic.stale => Cell::bad("unknown"),
            (0, 0) => Cell::good("ok"),
            (0, under) => Cell::warning(format!("{under} under-replicated")),
            (offline, _) => Cell::bad(format!("{offline} offline")),
        });
        columns.text("ID", |topic| topic.id.clone()).wide();
        columns.text("INTERNAL", |topic| topic.internal).wide();
    }
}

/// For a tiered topic, also the part that is on the disks.
fn size(topic: &Listed) -> Cell {
    match (topic.bytes, topic.tiering.as_ref().and_then(|tiering| tiering.local_bytes)) {
        (Some(bytes), Some(local)) => format!("{} ({} local)", byte_size(bytes), byte_size(local)).into(),
        (bytes, _) => bytes.map(Cell::bytes).into(),
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace topic list"),
        example("millrace topic list 'orders*'"),
        example("millrace topic list --unhealthy -o name"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Listed>, Error> {
        let names_only = cx.format() == Format::Name;
        let client = cx.cluster().await?;
        let health = Health::fetch(client).await?;
        let mut metadata = health.cluster.metadata.clone();
        let is_named =
            |name: &str| self.patterns.is_empty() || self.patterns.iter().any(|pattern| matches(pattern, name));
        metadata.topics.retain(|topic| is_named(name_of(topic)) && (self.internal || !topic.is_internal));
        let extents = if names_only { Extents::default() } else { Extents::fetch(client, &metadata).await? };
        let mut topics: Vec<_> = metadata.topics.iter().map(|topic| Listed::new(topic, &extents, &health)).collect();
        topics.retain(|topic| !self.unhealthy || topic.stale || topic.offline + topic.under_replicated > 0);
        topics.sort_by(|a, b| a.name.cmp(&b.name));

        if self.unhealthy || !names_only {
            cx.warn_if_stale(&health);
        }
        Ok(topics)
    }
}

/// Whether `name` matches `pattern`, in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == name };
    let (inner, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let middle = name.strip_prefix(prefix).and_then(|name| name.strip_suffix(suffix));
    middle.and_then(|middle| inner.split('*').try_fold(middle, |left, part| Some(left.split_once(part)?.1))).is_some()
}
