//! Fetches a schema with all that it references, for the decoder and the encoder.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use millrace_formats::limits::{MAX_REFERENCES, MAX_SOURCE_BYTES};
use millrace_formats::{Checks, Document, Encoder, LookupError, Schema, SchemaId, SchemaKind, SchemaSource, Source};

use super::calls::Client;
use crate::error::{Code, RegistryError, Result};
use crate::messages::SchemaResponse;
use crate::model::Reference;
use crate::model::subject::{context_of, qualify, split};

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
        let mut seen = BTreeSet::new();
        let mut bytes = 0;

        while let Some(last) = pending.last_mut() {
            let Some(reference) = last.references.pop() else {
                source.references.extend(pending.pop().map(|done| done.document).filter(|_| !pending.is_empty()));
                continue;
            };
            // The parser must see every version that a name stands for.
            if !seen.insert(reference.clone()) {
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

    /// `message` selects one of a Protobuf schema. Parsing the schema can take a second.
    ///
    /// # Errors
    /// As [`Client::source`], or the schema cannot encode.
    pub async fn encoder(&self, schema: &SchemaResponse, message: Option<&str>) -> Result<Encoder> {
        let id = schema.id.ok_or_else(|| RegistryError::new(Code::STORE_ERROR, "the registry returned no id"))?;
        let parsed = Schema::parse(&self.source(schema).await?, Checks::Lenient)?;

        Encoder::with_schema(id, parsed, message).map_err(RegistryError::invalid_schema)
    }

    /// Nothing if there are too many to compare.
    async fn sources_with_message(&self, name: &str) -> Result<Vec<Source>> {
        let mut versions = self.latest_versions().await?;
        versions.retain(|version| version.schema_type == SchemaKind::Protobuf && may_define(&version.schema, name));
        versions.sort_by(|a, b| a.schema.cmp(&b.schema));
        versions.dedup_by(|a, b| a.schema == b.schema && a.references == b.references);

        let mut sources = Vec::new();
        for version in &versions {
            sources.push(self.source(version).await?);
            if sources.iter().map(Source::bytes).sum::<usize>() > MAX_SOURCE_BYTES {
                return Ok(Vec::new());
            }
        }
        Ok(sources)
    }
}

fn may_define(text: &str, full_name: &str) -> bool {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty());
    let name = full_name.rsplit('.').next();

    words.clone().zip(words.skip(1)).any(|(keyword, word)| keyword == "message" && Some(word) == name)
}

/// A wrong URL or wrong credentials are no fault of the record.
fn lookup_error(error: RegistryError) -> LookupError {
    match error.code.status() {
        _ if error.code == Code::SCHEMA_NOT_FOUND => LookupError::NotFound(error.message),
        403 | 404 | 422 if error.code != Code::NO_SUCH_PATH => LookupError::Refused(error.message),
        _ => LookupError::Unavailable(error.message),
    }
}

impl SchemaSource for Client {
    fn fetch<'a>(&'a self, id: SchemaId, subject: &'a str) -> BoxFuture<'a, std::result::Result<Source, LookupError>> {
        Box::pin(async move {
            let source = async { self.source(&self.schema(id, Some(subject)).await?).await };
            source.await.map_err(lookup_error)
        })
    }

    fn is_in_subject<'a>(
        &'a self,
        id: SchemaId,
        subject: &'a str,
    ) -> BoxFuture<'a, std::result::Result<bool, LookupError>> {
        Box::pin(async move {
            let found = self.schema(id, Some(subject)).await.map_err(lookup_error)?;
            Ok(found.subject.is_some_and(|holder| split(&holder).1 == subject))
        })
    }

    fn find_message<'a>(&'a self, name: &'a str) -> BoxFuture<'a, std::result::Result<Vec<Source>, LookupError>> {
        Box::pin(async move {
            match self.sources_with_message(name).await.map_err(lookup_error) {
                Err(LookupError::NotFound(_) | LookupError::Refused(_)) => Ok(Vec::new()),
                found => found,
            }
        })
    }
}
