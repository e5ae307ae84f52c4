//! Keeps the console and the `millrace` command from acting on another schema than the user means.

use millrace_admin::error::Error;
use millrace_admin::text::visible;
use millrace_formats::SchemaId;

use super::calls::Client;
use crate::error::{Code, RegistryError};
use crate::messages::SchemaResponse;
use crate::model::subject::context_of;

impl Client {
    /// For a producer that will encode with `schema`. Each context has its own ids, and consumers look an id up with
    /// the subject of their topic, which is `own_subject`.
    ///
    /// # Errors
    /// The schema requires encryption, consumers would find another schema or none, or the lookup fails.
    pub async fn check_context(&self, schema: &SchemaResponse, own_subject: &str) -> Result<(), Error> {
        if schema.rule_set.as_ref().is_some_and(|rules| rules.encrypts()) {
            let what = "the schema has an ENCRYPT rule, and its fields would be stored in clear text";
            return Err(Error::failed(what, "Produce with a serializer that runs the schema's rules."));
        }

        let (Some(id), Some(subject)) = (schema.id, &schema.subject) else { return Ok(()) };
        let context = context_of(subject);

        let is_found = match self.schema(SchemaId::Number(id), Some(own_subject)).await {
            Ok(read) => match &read.subject {
                Some(holder) => context_of(holder) == context,
                None => read.schema == schema.schema,
            },
            Err(error) if error.code == Code::SCHEMA_NOT_FOUND => false,
            Err(error) => return Err(error.into()),
        };
        if is_found {
            return Ok(());
        }

        Err(Error::failed(
            visible(format!("consumers of this topic would not find {subject} by its id {id}")),
            visible(format!(
                "Register the schema as {own_subject}, or add /contexts/{context} to schema.registry.url of all clients."
            )),
        ))
    }

    /// Why records of a topic with the subject `source` must not be copied to one with the subject `copy`: its consumers
    /// would find another schema for one of the ids. An id that they would not find is no reason.
    ///
    /// # Errors
    /// A request fails.
    pub async fn copy_conflict(&self, source: &str, copy: &str) -> Result<Option<Error>, RegistryError> {
        let target = self.alias_target(source).await?.unwrap_or_else(|| source.to_owned());

        for version in self.versions_in_any_context(&target).await? {
            let Some(id) = version.id else { continue };
            let Some(found) = self.find_by_id(id, copy).await? else { continue };
            // Another context's version may hide this one from the source's consumers.
            let expected = self.find_by_id(id, source).await?.unwrap_or(version);

            if !self.are_equivalent(&expected, &found).await? {
                return Ok(Some(Error::failed(
                    visible(format!("consumers of the copy would decode id {id} of {source} with another schema")),
                    visible(format!(
                        r#"Make {copy} an alias first: send {{"alias": "{target}"}} to the registry's PUT /config/{copy}."#
                    )),
                )));
            }
        }
        Ok(None)
    }

    /// All that a lookup by id searches for `subject`, with the soft-deleted ones.
    async fn versions_in_any_context(&self, subject: &str) -> Result<Vec<SchemaResponse>, RegistryError> {
        let mut subjects = self.namesakes(subject).await?;
        subjects.push(subject.to_owned());

        let mut versions = Vec::new();
        for name in &subjects {
            let numbers = match self.versions(name, true).await {
                Err(error) if error.code == Code::SUBJECT_NOT_FOUND => continue,
                numbers => numbers?,
            };
            for number in numbers {
                versions.push(self.version(name, Some(number)).await?);
            }
        }
        Ok(versions)
    }

    /// `None` if the id is unknown, or differs between contexts.
    async fn find_by_id(&self, id: i32, subject: &str) -> Result<Option<SchemaResponse>, RegistryError> {
        match self.schema(SchemaId::Number(id), Some(subject)).await {
            Err(error) if [Code::SCHEMA_NOT_FOUND, Code::NOT_PERMITTED].contains(&error.code) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Whether both decode records alike. Equal references can name other schemas in another context.
    async fn are_equivalent(&self, one: &SchemaResponse, other: &SchemaResponse) -> Result<bool, RegistryError> {
        if one.schema_type != other.schema_type || one.schema != other.schema {
            return Ok(false);
        }
        let has_same_context = one.subject.as_deref().map(context_of) == other.subject.as_deref().map(context_of);
        if has_same_context && one.references == other.references {
            return Ok(true);
        }

        let own = self.source(one).await?.references;
        let others = self.source(other).await?.references;
        Ok(own.iter().map(|it| &it.text).eq(others.iter().map(|it| &it.text)))
    }
}
