//! The last step of a drain: evens out the preferred leaders, and elects them.

use millrace_balance::{Cluster, Goal, Partition, Target, balance};
use millrace_metadata::Record;
use millrace_metadata::limits::ELECTIONS_PER_SWEEP_MAX;
use millrace_metadata::operation::ReplicaLocation;
use millrace_metadata::record::Nodes;

use crate::draft::indexed;
use crate::partition_change::{ChangeBuilder, Election};
use crate::{Defaults, Draft};

/// Changes at most `ELECTIONS_PER_SWEEP_MAX` partitions, and returns whether that was all.
pub(super) fn even_out(draft: &mut Draft, defaults: &Defaults) -> bool {
    let image = draft.image();
    let settled = indexed(image.topics()).filter(|(_, _, p)| p.has_leader() && !p.is_reassigning());
    let settled: Vec<_> = settled.collect();

    let active = image.brokers().filter(|broker| broker.is_active());
    let targets = active.filter(|b| !image.drained().contains(&ReplicaLocation { broker: b.id, dir: None }));
    let partitions =
        settled.iter().map(|(topic, _, p)| Partition { topic: &topic.name, replicas: &p.replicas, bytes: 0 });
    let cluster = Cluster {
        partitions: partitions.collect(),
        targets: targets.map(|broker| (broker.id, Target { rack: None, room_bytes: 0 })).collect(),
        ..Cluster::default()
    };
    let reordered = balance(&cluster, &[Goal::Leaders]);

    let changes = settled.iter().enumerate().filter_map(|(at, (topic, index, partition))| {
        let replicas = match reordered.get(&at) {
            Some(ids) => Nodes::from_slice(ids),
            None => partition.replicas.clone(),
        };
        let change = ChangeBuilder::new(draft, topic, *index, defaults)?.election(Election::Preferred);
        change.assignment(replicas, Nodes::new(), Nodes::new()).build()
    });
    let records: Vec<Record> = changes.take(ELECTIONS_PER_SWEEP_MAX).collect();

    let is_complete = records.len() < ELECTIONS_PER_SWEEP_MAX;
    for record in records {
        draft.push(record);
    }
    is_complete
}
