//! Finds the steps of `docs/upgrading.md` that apply to a cluster, and the protections that wait for a feature level.

mod renamed_settings;
mod table;
mod usage;

use millrace_client::Client;
use millrace_metadata::features::{self, MILLRACE_VERSION, WRITE_ONCE};

use crate::error::Error;
use crate::features::Levels;
use crate::finding::{Finding, Severity};
use table::{PROTECTIONS, RELEASES};
use usage::Usage;

const RAISE: &str = "millrace cluster upgrade";

/// Empty at the highest level, and for Apache Kafka. It also works before the first node is upgraded.
pub async fn find(client: &Client) -> Result<Vec<Finding>, Error> {
    let levels = Levels::fetch(&*client.any_broker().await?).await?;
    let level = levels.finalized(MILLRACE_VERSION);
    let newest = features::find(features::TABLE, MILLRACE_VERSION).map_or(0, |feature| feature.max);
    if levels.highest(MILLRACE_VERSION) == 0 || level >= newest {
        return Ok(Vec::new());
    }

    let usage = Usage::fetch(client).await?;
    let mut findings = if level <= WRITE_ONCE { renamed_settings::find(client).await? } else { Vec::new() };
    for protection in PROTECTIONS.iter().filter(|it| level < it.level && usage.has_all(it.applies_to)) {
        let what = format!("below {MILLRACE_VERSION} {}, {}", protection.level, protection.risk);
        let remedy = "Upgrade all nodes, and raise the level once you no longer need to roll back:";
        findings.push(Finding::new(Severity::Warning, what, remedy).command(RAISE));
    }

    for release in RELEASES.iter().filter(|release| level <= release.level) {
        for step in release.steps.iter().filter(|step| usage.has_all(step.applies_to)) {
            let what = format!("after release {}, {}", release.name, step.change);
            findings.push(Finding::new(Severity::Note, what, step.action));
        }
    }

    let what = format!("{MILLRACE_VERSION} is {level}, and this release supports {newest}");
    let remedy = "docs/upgrading.md also has the steps for clients, files, and whatever this user may not describe.";
    findings.push(Finding::new(Severity::Note, what, remedy));
    Ok(findings)
}
