//! The schema registry, as the validation of produced records sees it.

use futures::future::BoxFuture;
use millrace_metadata::config::SubjectStrategy;
use millrace_records::schema_id::{Part, SchemaId};

pub trait SchemaIds: Send + Sync {
    /// Whether a live version of the topic's subject has this id. It reads only memory, so `false` is final only after
    /// [`SchemaIds::load`].
    fn is_registered(&self, topic: &str, part: Part, strategy: SubjectStrategy, id: SchemaId) -> bool;

    /// Reads the registry to its end, and prepares these ids. Returns false if the registry is unavailable.
    fn load(&self, ids: Vec<SchemaId>) -> BoxFuture<'_, bool>;
}
