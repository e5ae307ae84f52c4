//! Fetches a schema with all that it references, for the decoder and the encoder.

use std::collections::HashSet;

use futures::future::BoxFuture;
use millrace_formats::limits::{MAX_REFERENCES, MAX_SOURCE_BYTES};
use millrace_formats::{Document, LookupError, SchemaId, SchemaSource, Source};

use super::calls::Client;
use crate::error::{Code, RegistryError, Result};
use crate::messages::SchemaResponse;
use crate::model::Reference;
use crate::model::subject::{context_of, qualify};

/// A fetched schema whose references are being added.
struct Pending {
    document: Document,
    /// With their contexts, the next one last.
    references: Vec<Reference>,
}

impl Pending {
    fn new(name: String, schema: &SchemaResponse) -> Pending {
        let context = context_of(schema.subject.as_deref().unwrap_or_default());
        let qualified = |it: &Reference| Reference { subject: qualify(context, &it.subject), ..it.clone() };
        Pending {
            document: Document { name, text: schema.schema.as_str().into() },
            references: schema.references.iter().rev().map(qualified).collect(),
        }
    }
}

impl Client {
    /// # Errors
    /// A reference is not available, or they exceed their limits.
    pub async fn source(&self, schema: &SchemaResponse) -> Result<Source> {
        let mut source = Source::new(schema.schema_type, &schema.schema);
        let mut pending = vec![Pending::new(String::new(), schema)];
        let mut seen = HashSet::new();
        let mut bytes = 0;

        while let Some(last) = pending.last_mut() {
            let Some(reference) = last.references.pop() else {
                source.references.extend(pending.pop().map(|done| done.document).filter(|_| !pending.is_empty()));
                continue;
            };
            if !seen.insert(reference.name.clone()) {
                continue;
            }

            let target = self.version(&reference.subject, Some(reference.version)).await?;
            bytes += target.schema.len();
            if seen.len() > MAX_REFERENCES || bytes > MAX_SOURCE_BYTES {
                let why = format!(
                    "the schema has more than {MAX_REFERENCES} references, or {MAX_SOURCE_BYTES} bytes in them"
                );
                return Err(RegistryError::new(Code::SCHEMA_TOO_LARGE, why));
            }
            pending.push(Pending::new(reference.name, &target));
        }
        Ok(source)
    }
}

impl SchemaSource for Client {
    fn fetch<'a>(&'a self, id: SchemaId, subject: &'a str) -> BoxFuture<'a, std::result::Result<Source, LookupError>> {
        Box::pin(async move {
            let source = async { self.source(&self.schema(id, Some(subject)).await?).await };
            // A wrong URL or wrong credentials are no fault of the record.
            source.await.map_err(|error| match error.code.status() {
                403 | 404 | 422 if error.code != Code::NO_SUCH_PATH => LookupError::Refused(error.message),
                _ => LookupError::Unavailable(error.message),
            })
        })
    }
}
