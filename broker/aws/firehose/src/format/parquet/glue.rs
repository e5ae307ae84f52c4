//! Reads the columns of a table from the Glue Data Catalog.

use std::time::Duration;

use reqwest::{StatusCode, Url};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::outbound::{Outbound, Post, Trust, headers};
use crate::shape::Members;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 2 * 1024 * 1024;

/// The columns of the table that a `SchemaConfiguration` names, as the Hive type `struct<name:type,...>`.
pub async fn schema(outbound: &Outbound, endpoint: &Url, table: &Value) -> Result<String, Failure> {
    let database = table.text("DatabaseName");
    let name = table.text("TableName");
    let (operation, mut request, pointer) = match table.text("VersionId") {
        "LATEST" => ("AWSGlue.GetTable", json!({ "Name": name }), "/Table"),
        version => {
            ("AWSGlue.GetTableVersion", json!({ "TableName": name, "VersionId": version }), "/TableVersion/Table")
        }
    };

    request["DatabaseName"] = database.into();
    if let Some(catalog) = table.get("CatalogId") {
        request["CatalogId"] = catalog.clone();
    }

    let headers = headers(&[("content-type", "application/x-amz-json-1.1"), ("x-amz-target", operation)]);
    let post = Post {
        service: "Glue",
        url: endpoint.clone(),
        trust: Trust::Operator("glue"),
        headers: headers.map_err(Failure::internal)?,
        body: request.to_string().into(),
        timeout: TIMEOUT,
        max_response_bytes: MAX_RESPONSE_BYTES,
    };

    let response = outbound.post(post).await?;
    let json = response.json();
    let columns = json.pointer(pointer).map_or(&[][..], |table| table["StorageDescriptor"].list("Columns"));
    if response.status != StatusCode::OK || columns.is_empty() {
        let message = format!("Glue returned no columns for the table {database}.{name}: {}", response.summary());
        return Err(Failure::new("DataFormatConversion.EntityNotFound", message));
    }

    let columns: Vec<_> = columns.iter().map(|it| format!("{}:{}", it.text("Name"), it.text("Type"))).collect();
    Ok(format!("struct<{}>", columns.join(",")))
}
