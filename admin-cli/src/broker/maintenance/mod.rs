//! `millrace broker maintenance`.

mod start;
mod stop;

use std::time::Duration;

use millrace_client::name_of;
use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::metadata_response::MetadataResponsePartition;

use crate::command::command_group;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

command_group! {
    /// Keep leadership away from a broker while you work on it.
    Maintenance {
        Start(start::Start),
        Stop(stop::Stop),
    }
}

/// The sorted names of the partitions that `selects` selects.
fn partitions(metadata: &MetadataResponse, selects: impl Fn(&MetadataResponsePartition) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for topic in &metadata.topics {
        let selected = topic.partitions.iter().filter(|partition| selects(partition));
        found.extend(selected.map(|partition| (name_of(topic), partition.partition_index)));
    }

    found.sort_unstable();
    found.into_iter().map(|(topic, partition)| format!("{topic}-{partition}")).collect()
}
