//! Reads the columns of a table from the Glue Data Catalog.

use std::time::Duration;

use millrace_aws_model::firehose::SchemaConfiguration;
use millrace_delivery::failure::Failure;
use millrace_delivery::outbound::{Outbound, Request, Trust, headers};
use reqwest::{StatusCode, Url};
use serde::{Deserialize, Serialize};

use super::schema::quote;
use crate::payload;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 2 * 1024 * 1024;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TableRequest<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    catalog_id: Option<&'a str>,
    database_name: &'a str,
    #[serde(flatten)]
    selector: Selector<'a>,
}

#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "PascalCase")]
enum Selector<'a> {
    Latest { name: &'a str },
    Version { table_name: &'a str, version_id: &'a str },
}

/// The response of GetTableVersion.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct VersionResponse {
    table_version: TableResponse,
}

/// The response of GetTable.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TableResponse {
    table: Table,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Table {
    storage_descriptor: StorageDescriptor,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StorageDescriptor {
    columns: Vec<Column>,
}

#[derive(Deserialize)]
struct Column {
    #[serde(rename = "Name", default, deserialize_with = "payload::lenient")]
    name: String,
    #[serde(rename = "Type", default, deserialize_with = "payload::lenient")]
    kind: String,
}

/// The columns of the table that a `SchemaConfiguration` names, as the Hive type `struct<name:type,...>`.
pub async fn schema(outbound: &Outbound, endpoint: &Url, table: &SchemaConfiguration) -> Result<String, Failure> {
    let database = table.database_name.as_deref().unwrap_or_default();
    let name = table.table_name.as_deref().unwrap_or_default();
    let (operation, selector) = match table.version_id.as_str() {
        "LATEST" => ("AWSGlue.GetTable", Selector::Latest { name }),
        version_id => ("AWSGlue.GetTableVersion", Selector::Version { table_name: name, version_id }),
    };
    let request = TableRequest { catalog_id: table.catalog_id.as_deref(), database_name: database, selector };

    let headers = headers(&[("content-type", "application/x-amz-json-1.1"), ("x-amz-target", operation)]);
    let post = Request {
        service: "Glue",
        url: endpoint.clone(),
        trust: Trust::Operator("glue"),
        headers: headers.map_err(Failure::internal)?,
        body: payload::encode(&request).into(),
        timeout: TIMEOUT,
        max_response_bytes: MAX_RESPONSE_BYTES,
    };

    let response = outbound.post(post).await?;
    let found = match request.selector {
        Selector::Latest { .. } => response.json::<Option<TableResponse>>(),
        Selector::Version { .. } => response.json::<Option<VersionResponse>>().map(|it| it.table_version),
    };
    let columns = found.map(|it| it.table.storage_descriptor.columns).unwrap_or_default();
    if response.status != StatusCode::OK || columns.is_empty() {
        let message = format!("Glue returned no columns for the table {database}.{name}: {}", response.summary());
        return Err(Failure::new("DataFormatConversion.EntityNotFound", message));
    }

    let columns: Vec<_> = columns.iter().map(|it| format!("{}:{}", quote(&it.name), it.kind)).collect();
    Ok(format!("struct<{}>", columns.join(",")))
}
