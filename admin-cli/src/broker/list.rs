//! `millrace broker list`, and `millrace cluster brokers`.

use clap::Args;

use crate::admin::brokers::{Registered, cluster};
use crate::command::{Cx, Example, Verb, example};
use crate::error::Error;

/// List the brokers, fenced ones too, with what they lead and hold.
#[derive(Debug, Args)]
pub struct List {}

impl Verb for List {
    type Answer = Vec<Registered>;

    const EXAMPLES: &'static [Example] = &[example("millrace broker list"), example("millrace cluster brokers")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Registered>, Error> {
        Ok(cluster(cx.cluster().await?).await?.brokers)
    }
}
