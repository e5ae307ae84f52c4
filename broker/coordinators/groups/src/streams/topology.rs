//! Derives a topology's task counts and internal topics from the cluster's topics (`InternalTopicManager.java`).

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::command::NewTopic;
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_schema::records::streams_group_topology_value::{
    StreamsGroupTopologyValue as Topology, Subtopology, TopicInfo,
};

use super::types::Status;

/// Limits the passes over the subtopologies. One suffices if they are listed in the order of the data flow.
const MAX_PASSES: usize = 256;
/// A status names this many topics.
const MAX_NAMED_TOPICS: usize = 3;

/// What a topology needs, given the cluster's topics.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// Why the topology cannot run yet.
    pub obstacle: Option<(Status, String)>,
    /// The number of tasks of each subtopology, in the topology's order. Empty while there is an obstacle.
    pub task_counts: Vec<i32>,
    pub missing_topics: Vec<NewTopic>,
}

enum Stop {
    Wait(Status, String),
    Invalid(String),
}

/// The topics that a subtopology consumes.
pub fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &String> + Clone {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|topic| &topic.name))
}

/// All topics that a topology names. A topic may occur twice.
pub fn topics_of(topology: &Topology) -> impl Iterator<Item = &String> {
    topology.subtopologies.iter().flat_map(|sub| {
        inputs(sub).chain(&sub.repartition_sink_topics).chain(sub.state_changelog_topics.iter().map(|t| &t.name))
    })
}

pub fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::StreamsInvalidTopology, why.into())
}

/// Checks what does not depend on the cluster's topics.
pub fn validate(topology: &Topology) -> Result<(), ApiError> {
    let mut ids = BTreeSet::new();
    for sub in &topology.subtopologies {
        if let Some(TopicInfo { name, partitions, .. }) = sub.state_changelog_topics.iter().find(|t| t.partitions != 0)
        {
            let why = format!(
                "Changelog topic {name} must have an undefined partition count, but it is set to {partitions}."
            );
            return Err(invalid(why));
        }

        let sources = sub.source_topics.len();
        let repartitions = sub.repartition_source_topics.len();
        let mut groups = sub.copartition_groups.iter();

        if !ids.insert(&sub.subtopology_id) {
            return Err(invalid("Two subtopologies have the same id."));
        } else if sources + repartitions == 0 {
            return Err(invalid("A subtopology has no source topic."));
        } else if BTreeSet::from_iter(inputs(sub)).len() < sources + repartitions {
            return Err(invalid("A subtopology names a source topic twice."));
        } else if sub.repartition_source_topics.iter().any(|topic| topic.partitions < 0) {
            return Err(invalid("A repartition topic has a negative partition count."));
        } else if !groups
            .all(|g| in_bounds(&g.source_topics, sources) && in_bounds(&g.repartition_source_topics, repartitions))
        {
            return Err(invalid("A copartition group has an index that names no topic of its subtopology."));
        }
    }

    Ok(())
}

fn in_bounds(indexes: &[i16], len: usize) -> bool {
    indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|at| at < len))
}

/// `topology` must have passed [`validate`].
pub fn plan(topology: &Topology, image: &Image) -> Result<Plan, ApiError> {
    match (Planner { topology, image, decided: BTreeMap::new() }).plan() {
        Ok(plan) => Ok(plan),
        Err(Stop::Wait(status, why)) => Ok(Plan { obstacle: Some((status, why)), ..Plan::default() }),
        Err(Stop::Invalid(why)) => Err(invalid(why)),
    }
}

struct Planner<'a> {
    topology: &'a Topology,
    image: &'a Image,
    /// The partition counts of the repartition topics.
    decided: BTreeMap<&'a str, i32>,
}

impl<'a> Planner<'a> {
    fn plan(mut self) -> Result<Plan, Stop> {
        let subtopologies = &self.topology.subtopologies;
        let sources = subtopologies.iter().flat_map(|sub| &sub.source_topics);
        let missing: BTreeSet<_> = sources.filter(|name| self.existing(name).is_none()).collect();
        if !missing.is_empty() {
            let why = format!("Source topics {} are missing.", summarize(missing.into_iter()));
            return Err(Stop::Wait(Status::MissingSourceTopics, why));
        }

        self.decide_repartition_topics()?;
        for sub in subtopologies.iter() {
            self.copartition(sub)?;
        }
        let task_counts: Vec<_> = subtopologies.iter().map(|sub| self.widest_input(sub).unwrap_or(0)).collect();
        let changelog_counts = changelog_counts(subtopologies, &task_counts);
        let mut missing = BTreeMap::new();

        for sub in subtopologies {
            let repartitions = sub.repartition_source_topics.iter().map(|t| (t, self.count(&t.name).unwrap_or(0)));
            let changelogs = sub.state_changelog_topics.iter().map(|t| (t, changelog_counts[&*t.name]));
            for (topic, expected) in repartitions.chain(changelogs) {
                match self.existing(&topic.name) {
                    None => drop(missing.insert(&topic.name, new_topic(topic, expected))),
                    Some(found) if found == expected => {}
                    Some(found) => {
                        let why = format!("Topic {} has {found} partitions, but needs {expected}.", topic.name);
                        return Err(Stop::Wait(Status::IncorrectlyPartitionedTopics, why));
                    }
                }
            }
        }

        if missing.is_empty() {
            return Ok(Plan { task_counts, ..Plan::default() });
        }

        let why = format!("Internal topics are missing: {}", summarize(missing.keys().copied()));
        let obstacle = Some((Status::MissingInternalTopics, why));
        let missing_topics = missing.into_values().collect();
        Ok(Plan { obstacle, missing_topics, task_counts: Vec::new() })
    }

    fn existing(&self, topic: &str) -> Option<i32> {
        self.image.topic(topic).map(|topic| topic.partitions.len() as i32)
    }

    fn count(&self, topic: &str) -> Option<i32> {
        self.decided.get(topic).copied()
    }

    /// The highest partition count of the inputs that are known so far.
    fn widest_input(&self, sub: &Subtopology) -> Option<i32> {
        let sources = sub.source_topics.iter().map(|name| self.existing(name));
        sources.chain(sub.repartition_source_topics.iter().map(|topic| self.count(&topic.name))).max().flatten()
    }

    /// A repartition topic without a fixed count is as wide as the subtopology that writes to it.
    fn decide_repartition_topics(&mut self) -> Result<(), Stop> {
        let subtopologies = &self.topology.subtopologies;
        let mut repartitions = subtopologies.iter().flat_map(|sub| &sub.repartition_source_topics);
        self.decided.extend(repartitions.clone().filter(|t| t.partitions > 0).map(|t| (&*t.name, t.partitions)));

        let mut pending = Vec::from_iter(subtopologies);
        for _ in 0..MAX_PASSES {
            let before = pending.len();
            pending.retain(|sub| {
                let Some(count) = self.widest_input(sub) else { return true };
                for sink in &sub.repartition_sink_topics {
                    self.decided.entry(sink).or_insert(count);
                }
                false
            });
            if pending.len() == before {
                break;
            }
        }

        if let Some(topic) = repartitions.find(|topic| self.count(&topic.name).is_none()) {
            return Err(Stop::Invalid(format!(
                "Repartition topic {} has no partition count: no chain of at most {MAX_PASSES} subtopologies leads to it from a source topic.",
                topic.name
            )));
        }
        Ok(())
    }

    /// Gives the topics of each copartition group the same count. Only those without a fixed count can change.
    fn copartition(&mut self, sub: &'a Subtopology) -> Result<(), Stop> {
        for group in &sub.copartition_groups {
            let sources = group.source_topics.iter().map(|at| &sub.source_topics[*at as usize]);
            let repartitions =
                group.repartition_source_topics.iter().map(|at| &sub.repartition_source_topics[*at as usize]);
            let mut fixed: BTreeMap<_, _> = sources.filter_map(|name| Some((name, self.existing(name)?))).collect();
            fixed.extend(repartitions.clone().filter(|t| t.partitions > 0).map(|t| (&t.name, t.partitions)));

            // As in Kafka, an existing topic keeps its count when its writer's source grows.
            let widest = repartitions.clone().filter_map(|it| self.existing(&it.name).or(self.count(&it.name))).max();
            let Some(count) = fixed.values().next().copied().or(widest) else { continue };
            if fixed.values().any(|other| *other != count) {
                let counts = fixed.iter().map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(", ");
                let why = format!("Following topics do not have the same number of partitions: [{{{counts}}}]");
                return Err(Stop::Wait(Status::IncorrectlyPartitionedTopics, why));
            }
            self.decided.extend(repartitions.map(|topic| (&*topic.name, count)));
        }

        Ok(())
    }
}

/// A changelog topic has a partition for each task of the widest subtopology that uses it.
fn changelog_counts<'a>(subtopologies: &'a [Subtopology], task_counts: &[i32]) -> BTreeMap<&'a str, i32> {
    let mut counts = BTreeMap::new();
    for (sub, tasks) in subtopologies.iter().zip(task_counts) {
        for topic in &sub.state_changelog_topics {
            let count = counts.entry(&*topic.name).or_insert(0);
            *count = (*tasks).max(*count);
        }
    }
    counts
}

fn new_topic(topic: &TopicInfo, partitions: i32) -> NewTopic {
    let factor = if topic.replication_factor == 0 { -1 } else { topic.replication_factor };
    let configs = topic.topic_configs.iter().map(|config| (config.key.clone(), Some(config.value.clone()))).collect();
    NewTopic { configs, ..NewTopic::new(&topic.name, partitions, factor) }
}

fn summarize<'a>(topics: impl ExactSizeIterator<Item = &'a String>) -> String {
    let more = topics.len().saturating_sub(MAX_NAMED_TOPICS);
    let named = topics.take(MAX_NAMED_TOPICS).map(String::as_str).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} additional topics") }
}
