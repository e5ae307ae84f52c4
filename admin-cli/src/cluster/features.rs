//! `millrace cluster features`.

use std::collections::BTreeMap;

use clap::Args;
use millrace_wire::kp::messages::ApiVersionsRequest;
use millrace_wire::kp::protocol::StrBytes;
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Columns, Row};

/// Show finalized feature levels and the ranges that the broker supports.
#[derive(Debug, Args)]
pub struct Features {}

/// A cluster feature, such as metadata.version.
#[derive(Debug, Default, Serialize)]
pub struct Feature {
    name: String,
    /// Null if the feature is not enabled.
    finalized: Option<i16>,
    min_supported: i16,
    max_supported: i16,
}

impl Row for Feature {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("FEATURE", |feature| feature.name.clone());
        columns.number("IN USE", |feature| feature.finalized);
        columns.number("FROM", |feature| feature.min_supported);
        columns.number("TO", |feature| feature.max_supported);
    }
}

impl Subcommand for Features {
    type Output = Vec<Feature>;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster features")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Feature>, Error> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("millrace"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        // Version 3 omits features whose minimum level is 0 (KIP-1022).
        let response = cx.cluster().await?.any_broker().await?.send(&request).await?;
        check("features", response.error_code, None)?;

        let levels: BTreeMap<String, i16> =
            response.finalized_features.iter().map(|f| (f.name.to_string(), f.max_version_level)).collect();
        let mut features: Vec<Feature> = response
            .supported_features
            .iter()
            .map(|feature| Feature {
                name: feature.name.to_string(),
                // Kafka omits a level of 0.
                finalized: levels.get(&*feature.name).copied().filter(|level| *level > 0),
                min_supported: feature.min_version,
                max_supported: feature.max_version,
            })
            .collect();

        features.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(features)
    }
}
