//! `millrace configuration create`, `revise` and `delete`.

use std::io::Read;
use std::path::PathBuf;

use clap::Args;
use millrace_client::Client;
use millrace_metadata::config::{properties, revision as settings};
use millrace_metadata::text::decode;
use millrace_wire::extensions::{AlterConfigurationsRequest, configuration_action};
use serde::Serialize;

use super::in_force::InForce;
use super::{RevisionRef, difference, revision};
use crate::admin::configs::setting_with_unit;
use crate::admin::operations::unknown;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Page, Render, Summary};
use crate::terminal::{Destructive, DryRun};

/// The input for a new revision.
#[derive(Debug, Args)]
struct RevisionInput {
    /// Settings file in server.properties format; - reads standard input
    #[arg(long, short = 'f', value_name = "FILE")]
    file: Option<PathBuf>,
    /// A setting that overrides the file (repeatable)
    #[arg(long, short = 'c', value_name = "KEY=VALUE", value_parser = setting_with_unit)]
    config: Vec<(String, String)>,
    /// Description of the revision
    #[arg(long, short = 'd', default_value = "", hide_default_value = true)]
    description: String,
    #[command(flatten)]
    only: DryRun,
}

impl RevisionInput {
    /// Applies the individual changes to the file's properties, or else to `before`.
    fn properties(&self, before: Option<String>, unset: &[String]) -> Result<String, Error> {
        let mut text = match &self.file {
            Some(path) => read(path)?,
            None => before.unwrap_or_default(),
        };
        for key in self.config.iter().map(|(key, _)| key).chain(unset) {
            text = properties::without(&text, key).map_err(|why| Error::failed(format!("settings: {why}"), ""))?;
        }
        for (key, value) in self.config.iter() {
            properties::append(&mut text, key, value);
        }
        Ok(text)
    }
}

fn read(path: &PathBuf) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let done = match path.to_str() {
        Some("-") => std::io::stdin().read_to_end(&mut bytes).map(|_| ()),
        _ => std::fs::read(path).map(|read| bytes = read),
    };
    done.map_err(|error| Error::failed(format!("{}: {error}", path.display()), ""))?;
    Ok(decode(&bytes))
}

/// The created revision.
#[derive(Debug, Serialize)]
pub struct CreatedRevision {
    configuration: String,
    revision: i32,
    /// Settings that brokers would restart for, because they do not have these values yet.
    need_restart: Vec<String>,
    /// Settings that Millrace ignores.
    without_effect: Vec<String>,
    dry_run: bool,
}

impl Render for CreatedRevision {
    fn page(&self, page: &mut Page) {
        let name = &self.configuration;
        let number = self.revision;
        page.line(if self.dry_run {
            format!("revision {name}:{number} would be created")
        } else {
            format!("revision {name}:{number} created; apply it with `millrace configuration apply {name}`")
        });
        if !self.need_restart.is_empty() {
            page.line(format_args!("brokers restart for {}", self.need_restart.join(", ")));
        }
        if !self.without_effect.is_empty() {
            page.line(format_args!("ignored settings: {}", self.without_effect.join(", ")));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![format!("{}:{}", self.configuration, self.revision)]
    }
}

async fn make(client: &Client, request: AlterConfigurationsRequest) -> Result<CreatedRevision, Error> {
    // The user may be allowed to change configurations but not to describe the cluster.
    let changes = match InForce::fetch(client).await {
        Ok(in_force) => in_force.changes(&request.properties).0,
        Err(_) => difference::differences("", &request.properties),
    };
    let response = client.mutate(&request).await.map_err(unknown)?;
    check(&format!("configuration {}", request.name), response.error_code, response.error_message.as_deref())?;

    let parts = settings::parts(&request.properties);
    Ok(CreatedRevision {
        configuration: request.name,
        revision: response.revision,
        need_restart: changes.into_iter().filter(|change| change.restart).map(|change| change.setting).collect(),
        without_effect: parts.without_effect,
        dry_run: request.validate_only,
    })
}

/// Create a configuration with its first revision.
#[derive(Debug, Args)]
pub struct Create {
    /// Configuration name
    name: String,
    #[command(flatten)]
    given: RevisionInput,
}

impl Subcommand for Create {
    type Output = CreatedRevision;

    const EXAMPLES: &'static [Example] = &[
        example("millrace configuration create production -f server.properties")
            .given(&["echo num.partitions=3 > server.properties"]),
        example("millrace configuration create production -c log.retention.hours=48 -c num.partitions=3"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<CreatedRevision, Error> {
        let request = AlterConfigurationsRequest {
            action: configuration_action::CREATE,
            name: self.name,
            properties: self.given.properties(None, &[])?,
            description: self.given.description,
            validate_only: self.given.only.dry_run,
        };
        make(cx.cluster().await?, request).await
    }
}

/// Create the next revision of a configuration, from a file or from the latest revision.
#[derive(Debug, Args)]
pub struct Revise {
    /// Configuration name
    name: String,
    /// Remove a setting of the latest revision (repeatable)
    #[arg(long, short = 'u', value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    given: RevisionInput,
}

impl Subcommand for Revise {
    type Output = CreatedRevision;

    const EXAMPLES: &'static [Example] = &[example("millrace configuration revise production -c num.partitions=6")
        .given(&["millrace configuration create production -c num.partitions=3"])];

    async fn run(self, cx: &mut Cx) -> Result<CreatedRevision, Error> {
        if self.given.file.is_none() && self.given.config.is_empty() && self.unset.is_empty() {
            let remedy = "Change the latest revision with --config KEY=VALUE and --unset KEY, or give --file.";
            return Err(Error::usage("the new revision would be identical to the latest one", remedy));
        }

        let client = cx.cluster().await?;
        let latest = revision(client, &RevisionRef { name: self.name.clone(), number: None }).await?;
        let there = difference::settings(latest.properties.as_deref().unwrap_or_default());
        if let Some(key) = self.unset.iter().find(|key| !there.contains_key(*key)) {
            let remedy = format!("Run `millrace configuration describe {}` to see its settings.", self.name);
            return Err(Error::failed(format!("{}:{} does not set {key}", self.name, latest.number), remedy));
        }

        let request = AlterConfigurationsRequest {
            action: configuration_action::REVISE,
            name: self.name,
            properties: self.given.properties(latest.properties, &self.unset)?,
            description: self.given.description,
            validate_only: self.given.only.dry_run,
        };
        make(client, request).await
    }
}

/// Delete a configuration with all its revisions.
#[derive(Debug, Args)]
pub struct Delete {
    /// Configuration name
    name: String,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Deleted {
    name: String,
    dry_run: bool,
}

impl Subcommand for Delete {
    type Output = Summary<Deleted>;

    const EXAMPLES: &'static [Example] = &[example("millrace configuration delete old --yes")
        .given(&["millrace configuration create old -c num.partitions=3"])];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Deleted>, Error> {
        let dry_run = self.guard.dry_run();
        self.guard.confirm(&format!("All revisions of {} will be deleted.", self.name))?;
        let request = AlterConfigurationsRequest {
            action: configuration_action::DELETE,
            name: self.name.clone(),
            validate_only: dry_run,
            ..Default::default()
        };

        let response = cx.cluster().await?.mutate(&request).await.map_err(unknown)?;
        check(&format!("configuration {}", self.name), response.error_code, response.error_message.as_deref())?;
        let line = format!("configuration {} {}", self.name, self.guard.deleted());
        Ok(Summary { name: self.name.clone(), line, value: Deleted { name: self.name, dry_run } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn editing_a_setting_preserves_the_other_lines() {
        let given = |config: &[(&str, &str)]| RevisionInput {
            file: None,
            config: config.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
            description: String::new(),
            only: DryRun { dry_run: false },
        };
        let before = "# why\na = 1\nb=2\nc=3".to_owned();
        let after = given(&[("a", "4"), ("d", "5")]).properties(Some(before.clone()), &["b".to_owned()]).unwrap();
        assert_eq!(after, "# why\nc=3\na=4\nd=5\n");
        assert_eq!(given(&[]).properties(Some(before.clone()), &[]).unwrap(), before);
    }
}
