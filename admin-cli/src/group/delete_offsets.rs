//! `millrace group delete-offsets`.

use clap::Args;
use millrace_admin::groups::delete_offsets;
use serde::Serialize;

use super::READ;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::Summary;
use crate::terminal::Destructive;
use crate::text::visible;

/// Delete a group's committed offsets of one topic.
#[derive(Debug, Args)]
pub struct DeleteOffsets {
    /// Group name
    group: String,
    /// Topic name; no member of the group may be subscribed to it
    topic: String,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Deleted {
    name: String,
    topic: String,
    dry_run: bool,
    /// The number of partitions with a committed offset.
    partitions: usize,
}

impl Subcommand for DeleteOffsets {
    type Output = Summary<Deleted>;

    const EXAMPLES: &'static [Example] = &[example("millrace group delete-offsets billing orders --yes").given(READ)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Deleted>, Error> {
        let DeleteOffsets { group: name, topic, guard } = self;
        let client = cx.cluster().await?;
        let coordinator = client.coordinator(&name).await?;
        let group = client.describe_group(&coordinator, &name).await?;
        if group.is_share {
            let remedy = "Use `kafka-share-groups.sh --delete-offsets`, or `millrace group reset-offsets`.";
            return Err(Error::failed(format!("group {name} is a share group"), remedy));
        }
        if group.members.iter().any(|member| member.partitions.contains_key(&topic)) {
            return Err(Error::failed(format!("members of group {name} consume topic {topic}"), "Stop them first."));
        }

        let committed = client.committed_offsets(&coordinator, &name).await?;
        let indexes: Vec<i32> = committed.keys().filter(|key| key.0 == topic).map(|key| key.1).collect();
        let partitions = indexes.len();
        let subject = format!("offsets of group {name} in topic {topic}");
        if partitions == 0 {
            return Err(Error::failed(format!("there are no {subject}"), "Run `millrace group describe` to see them."));
        }

        guard.confirm(&visible(format!("The {subject} will be deleted: {partitions} partition(s).")))?;
        if !guard.dry_run() {
            delete_offsets(client, &coordinator, &name, &topic, &indexes).await?;
        }

        let line = format!("{subject} {}: {partitions} partition(s)", guard.deleted());
        Ok(Summary { name: name.clone(), line, value: Deleted { name, topic, dry_run: guard.dry_run(), partitions } })
    }
}
