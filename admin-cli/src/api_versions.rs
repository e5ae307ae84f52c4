//! `millrace api-versions`.

use clap::Args;
use millrace_wire::header::api_name;
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Row};

/// Show the APIs and versions that the broker supports.
#[derive(Debug, Args)]
pub struct ApiVersions {}

/// A supported API. `name` is null if this program does not know the key.
#[derive(Debug, Serialize)]
pub struct Api {
    key: i16,
    name: Option<String>,
    min_version: i16,
    max_version: i16,
}

impl Row for Api {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("KEY", |api| api.key);
        columns.text("API", |api| api.name.clone());
        columns.number("FROM", |api| api.min_version);
        columns.number("TO", |api| api.max_version);
    }

    fn name(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.key.to_string())
    }
}

impl Subcommand for ApiVersions {
    type Output = Vec<Api>;

    const EXAMPLES: &'static [Example] = &[example("millrace api-versions")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Api>, Error> {
        let connection = cx.cluster().await?.any_broker().await?;
        let api = |(&key, &(min_version, max_version)): (&i16, &(i16, i16))| Api {
            key,
            name: api_name(key),
            min_version,
            max_version,
        };
        Ok(connection.api_versions().iter().map(api).collect())
    }
}
