//! Tells the Produce path whether a schema id belongs to a topic's subject.

use std::sync::Arc;
use std::time::Duration;

use millrace_formats::{Effort, Part, SchemaId};
use millrace_metadata::config::SubjectStrategy;
use tokio::time::timeout;

use crate::decide::derive;
use crate::model::subject::DEFAULT_CONTEXT;
use crate::registry::Registry;
use crate::state::{State, Version};

/// The request holds its connection meanwhile. Its client retries.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);

impl Registry {
    /// Reads only this broker's copy, so `false` is final only after [`Registry::load`].
    pub fn is_registered(&self, topic: &str, part: Part, strategy: SubjectStrategy, id: SchemaId) -> bool {
        let Some(snapshot) = self.follower.latest() else { return false };
        let state = &snapshot.state;

        match strategy {
            SubjectStrategy::Topic => has_id(state, [topic, "-", part.name()].concat(), id),
            SubjectStrategy::Record => record_names(state, id).any(|name| has_id(state, name.clone(), id)),
            SubjectStrategy::TopicRecord => {
                record_names(state, id).any(|name| has_id(state, format!("{topic}-{name}"), id))
            }
        }
    }

    /// Reads the topic to its end, and parses these schemas for their names. Returns false if that fails.
    pub async fn load(&self, ids: Vec<SchemaId>) -> bool {
        let Ok(Ok(snapshot)) = timeout(LOAD_TIMEOUT, self.follower.current()).await else { return false };
        tokio::task::spawn_blocking(move || derive_all(&snapshot.state, &ids)).await.unwrap_or(false)
    }
}

fn has_id(state: &State, subject: String, id: SchemaId) -> bool {
    state.live_versions(&state.resolve_alias(subject)).rev().any(|version| match id {
        SchemaId::Number(id) => version.id == id,
        SchemaId::Guid(guid) => version.guid == guid,
    })
}

fn record_names(state: &State, id: SchemaId) -> impl Iterator<Item = &String> {
    first_holder(state, id).and_then(|it| it.derived.get()).into_iter().flat_map(|it| &it.record_names)
}

/// Returns false at the first schema that fails.
fn derive_all(state: &State, ids: &[SchemaId]) -> bool {
    let mut effort = Effort::default();
    for version in ids.iter().filter_map(|id| first_holder(state, *id)) {
        if derive(state, version, &mut effort).is_err() {
            return false;
        }
    }
    true
}

fn first_holder(state: &State, id: SchemaId) -> Option<&Arc<Version>> {
    match id {
        SchemaId::Number(id) => state.holders(DEFAULT_CONTEXT, id).next(),
        SchemaId::Guid(guid) => state.guid_holders(DEFAULT_CONTEXT, guid).next(),
    }
}
