//! `millrace cluster features`.

use clap::Args;
use millrace_admin::features::Levels;
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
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
        columns.number("FINALIZED", |feature| feature.finalized);
        columns.number("MIN", |feature| feature.min_supported);
        columns.number("MAX", |feature| feature.max_supported);
    }
}

impl Subcommand for Features {
    type Output = Vec<Feature>;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster features")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Feature>, Error> {
        let levels = Levels::fetch(&*cx.cluster().await?.any_broker().await?).await?;
        let features = levels.supported.iter().map(|(name, range)| Feature {
            name: name.clone(),
            finalized: Some(levels.finalized(name)).filter(|level| *level > 0),
            min_supported: *range.start(),
            max_supported: *range.end(),
        });
        Ok(features.collect())
    }
}
