//! The process that decodes records with a schema id for Flink. `Schemas.java` starts it.
//!
//! The first line of standard input has the client settings as a JSON object. Each further line is a [`Request`]. Its
//! response is one line: `ok` and JSON, or `refused` or `unavailable` and the reason as a JSON string.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_formats::{Checks, Columns, Decoder, Field, Format, LookupError, Schema, Shape};
use millrace_registry::Code;
use millrace_registry::client::Client;
use serde::Deserialize;

use super::columns::{is_bytes_or_absent, to_sql};
use crate::connection::registry;
use crate::error::Error;

/// Values are in base64.
#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Request {
    /// `binary` has the path of each `BYTES` column. Flink would read a text there as base64.
    Decode { topic: String, value: String, binary: Vec<Vec<String>> },
    /// Without values, the columns are those of the latest version of the topic's subject.
    Columns { topic: String, values: Vec<String> },
}

struct Server {
    client: Client,
    decoder: Decoder,
}

/// Returns at the end of standard input.
pub fn run_decoder() -> Result<(), Error> {
    let failed = |error: io::Error| Error::failed(format!("the decoder failed: {error}"), "");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let mut lines = io::stdin().lines();
    let mut output = io::stdout().lock();

    let Some(settings) = lines.next() else { return Ok(()) };
    let server = Server::new(&settings.map_err(failed)?).map_err(LookupError::Unavailable);

    for line in lines {
        let request = serde_json::from_str(&line.map_err(failed)?).map_err(|error| failed(error.into()))?;
        let response = server.as_ref().map_err(Clone::clone).and_then(|it| runtime.block_on(it.respond(request)));
        let written = match response {
            Ok(json) => writeln!(output, "ok {json}"),
            Err(LookupError::NotFound(why) | LookupError::Refused(why)) => {
                writeln!(output, "refused {}", serde_json::Value::from(why))
            }
            Err(LookupError::Unavailable(why)) => writeln!(output, "unavailable {}", serde_json::Value::from(why)),
        };
        written.map_err(failed)?;
    }
    Ok(())
}

fn refused(why: impl ToString) -> LookupError {
    LookupError::Refused(why.to_string())
}

impl Server {
    fn new(settings: &str) -> Result<Server, String> {
        let settings: BTreeMap<String, String> = serde_json::from_str(settings).map_err(|error| error.to_string())?;
        let client = registry::client(&settings).map_err(|error| error.to_string())?.ok_or(registry::MISSING)?;
        Ok(Server { decoder: Decoder::for_columns(Arc::new(client.clone())), client })
    }

    async fn respond(&self, request: Request) -> Result<String, LookupError> {
        let columns = match request {
            Request::Decode { topic, value, binary } => {
                return self.decode(Field::value(&topic, &STANDARD.decode(value).map_err(refused)?), &binary).await;
            }
            Request::Columns { topic, values } if values.is_empty() => self.columns_of_subject(&topic).await?,
            Request::Columns { topic, values } => self.columns_of_records(&topic, &values).await?,
        };
        serde_json::to_string(&to_sql(&columns)).map_err(refused)
    }

    async fn decode(&self, field: Field<'_>, binary: &[Vec<String>]) -> Result<String, LookupError> {
        self.decoder.load(field, Format::Schema).await?;

        let mut own = Columns::default();
        if !binary.is_empty() && own.add(&self.decoder, field) {
            let row = Shape::Record(own.fields().clone());
            if let Some(path) = binary.iter().find(|path| !is_bytes_or_absent(&row, path)) {
                return Err(refused(format!("the column {} is BYTES, and its field is not", path.join("."))));
            }
        }
        Ok(self.decoder.decode(field, Format::Schema).map_err(refused)?.text)
    }

    /// Fails if the records name schemas, and none of them is available.
    async fn columns_of_records(&self, topic: &str, values: &[String]) -> Result<Columns, LookupError> {
        let mut columns = Columns::default();
        let mut refusal = None;

        for value in values {
            let bytes = STANDARD.decode(value).map_err(refused)?;
            let field = Field::value(topic, &bytes);
            self.decoder.load(field, Format::Auto).await?;

            match self.decoder.schema(field) {
                Ok(_) => {
                    columns.add(&self.decoder, field);
                    columns.add_labels(&self.decoder, field);
                }
                Err(error) if field.schema_id().is_some() && !field.may_be_integer() => refusal = Some(error),
                Err(_) => {}
            }
        }

        match refusal {
            Some(error) if columns.fields().is_empty() => Err(refused(error)),
            _ => Ok(columns),
        }
    }

    async fn columns_of_subject(&self, topic: &str) -> Result<Columns, LookupError> {
        let mut columns = Columns::default();
        let latest = async { self.client.source(&self.client.version(&format!("{topic}-value"), None).await?).await };

        match latest.await {
            Ok(source) => columns.add_schema(&Schema::parse(&source, Checks::Lenient).map_err(refused)?),
            Err(error) if [Code::SUBJECT_NOT_FOUND, Code::VERSION_NOT_FOUND].contains(&error.code) => {}
            Err(error) => return Err(LookupError::Unavailable(error.message)),
        }
        Ok(columns)
    }
}
