//! `millrace group delete-offsets`.

use clap::Args;
use millrace_client::{group_id, topic_name};
use millrace_wire::kp::messages::OffsetDeleteRequest;
use millrace_wire::kp::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use serde::Serialize;

use super::READ;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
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
        let indexes = committed.keys().filter(|key| key.0 == topic).map(|key| key.1);
        let entries: Vec<_> =
            indexes.map(|at| OffsetDeleteRequestPartition::default().with_partition_index(at)).collect();
        let partitions = entries.len();
        let subject = format!("offsets of group {name} in topic {topic}");
        if partitions == 0 {
            return Err(Error::failed(format!("there are no {subject}"), "Run `millrace group describe` to see them."));
        }

        guard.confirm(&visible(format!("The {subject} will be deleted: {partitions} partition(s).")))?;
        if !guard.dry_run() {
            let entry = OffsetDeleteRequestTopic::default().with_name(topic_name(&topic)).with_partitions(entries);
            let request = OffsetDeleteRequest::default().with_group_id(group_id(&name)).with_topics(vec![entry]);
            let response = client.mutate_at(&coordinator, &request).await?;
            check(&subject, response.error_code, None)?;
            let results = response.topics.iter().flat_map(|topic| &topic.partitions);
            for partition in results {
                check(&subject, partition.error_code, None)?;
            }
        }

        let line = format!("{subject} {}: {partitions} partition(s)", guard.deleted());
        Ok(Summary { name: name.clone(), line, value: Deleted { name, topic, dry_run: guard.dry_run(), partitions } })
    }
}
