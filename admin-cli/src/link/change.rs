//! `millrace link create`, `alter`, `pause`, `resume` and `delete`.

use clap::Args;
use millrace_admin::links::{Link, LinkedTopic};
use millrace_client::Client;
use millrace_wire::extensions::{AlterLinksRequest, CheckLinkRequest, LinkProperty, link_action};
use serde::Serialize;

use super::comparison::{Comparison, Difference, SHORT_WAIT};
use super::losses::alteration_losses;
use super::options::{LINKED, SettingOptions, SourceOptions};
use super::requests::{alter, check_source, describe, describe_refreshed};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Summary, listed, warn};
use crate::terminal::{Destructive, DryRun};
use crate::text::some;

#[derive(Debug, Serialize)]
pub struct Changed {
    name: String,
    dry_run: bool,
}

fn changed(name: String, what: &str) -> Summary<Changed> {
    Summary { line: format!("link {name} {what}"), value: Changed { name: name.clone(), dry_run: false }, name }
}

fn would_be(name: String, what: &str) -> Summary<Changed> {
    let value = Changed { name: name.clone(), dry_run: true };
    Summary { line: format!("link {name} would be {what}"), value, name }
}

/// Sends `request`. `done` is the past participle of the change.
async fn apply(
    client: &Client,
    request: AlterLinksRequest,
    only: DryRun,
    done: &str,
) -> Result<Summary<Changed>, Error> {
    let request = AlterLinksRequest { validate_only: only.dry_run, ..request };
    alter(client, &request).await?;

    Ok(if only.dry_run { would_be(request.name, done) } else { changed(request.name, done) })
}

fn request(action: i8, name: &str) -> AlterLinksRequest {
    AlterLinksRequest { action, name: name.to_owned(), ..Default::default() }
}

/// Start to copy a cluster's topics and group offsets, and those that it gets later.
#[derive(Debug, Args)]
pub struct Create {
    /// Name of the link
    name: String,
    #[command(flatten)]
    source: SourceOptions,
    #[command(flatten)]
    settings: SettingOptions,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Create {
    type Output = Summary<Changed>;
    const EXAMPLES: &'static [Example] = &[
        example("millrace link create old --source kafka-1:9092").on(Stage::Link),
        example("millrace link create old --source kafka-1:9092 --topics 'orders.*' --throttle 50").on(Stage::Link),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        let connection = self.source.to_wire()?;
        let settings = self.settings.to_wire();
        let client = cx.cluster().await?.clone();
        let validate_only = self.only.dry_run;
        let create =
            AlterLinksRequest { connection, settings, validate_only, ..request(link_action::CREATE, &self.name) };
        alter(&client, &create).await?;

        if validate_only {
            let check = CheckLinkRequest { connection: create.connection, settings: create.settings };
            let source = check_source(&client, &check).await?;
            return Ok(would_be(self.name, &format!("created, and copy {} topic(s)", source.topics)));
        }

        let next = format!("`millrace link status {}` shows the progress", self.name);
        let Ok(link) = describe_refreshed(&client, &self.name).await else {
            return Ok(changed(self.name, &format!("created; {next}")));
        };
        for finding in &link.findings {
            cx.warn(&Error::failed(&finding.what, &finding.remedy));
        }
        Ok(changed(self.name, &format!("created, and copies {} topic(s); {next}", link.topics.len())))
    }
}

/// Change a link's settings, or its source's address and credentials.
///
/// --source and --source-config replace the address and all security settings together. Topics that are copied already
/// stay in the link until they are promoted or deleted.
#[derive(Debug, Args)]
pub struct Alter {
    /// Name of the link
    name: String,
    #[command(flatten)]
    source: SourceOptions,
    #[command(flatten)]
    settings: SettingOptions,
    /// A setting to return to its default; repeatable
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    safety: Destructive,
}

impl Subcommand for Alter {
    type Output = Summary<Changed>;
    const EXAMPLES: &'static [Example] =
        &[example("millrace link alter old --throttle 200").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        let connection = if self.source.is_given() { self.source.to_wire()? } else { Vec::new() };
        let mut settings = self.settings.to_wire();
        settings.extend(self.unset.into_iter().map(|key| LinkProperty { key, value: None }));
        if connection.is_empty() && settings.is_empty() {
            return Err(Error::usage("nothing to change", "`millrace link alter --help` lists the settings."));
        }

        let client = cx.cluster().await?.clone();
        let before = describe(&client, &self.name).await.ok();
        let warnings = before.as_ref().map(|link| replaced_exclusions(link, &settings)).unwrap_or_default();

        if let Some(link) = &before
            && self.safety.shows_losses()
        {
            let losses = alteration_losses(&client, link, &settings).await;
            for loss in &losses {
                warn(loss);
            }
            if !losses.is_empty() {
                self.safety.confirm_on_terminal("The link will be changed.")?;
            }
        }

        let request = AlterLinksRequest { connection, settings, ..request(link_action::ALTER, &self.name) };
        let summary = apply(&client, request, self.safety.only, "changed").await?;
        for warning in &warnings {
            cx.warn(warning);
        }
        Ok(summary)
    }
}

/// Warns of each exclusion of `link` that these changes drop, because they replace its whole list.
fn replaced_exclusions(link: &Link, changes: &[LinkProperty]) -> Vec<Error> {
    let mut warnings = Vec::new();

    for LinkProperty { key, value } in changes {
        let Some(value) = value else { continue };

        if let Some(former) = link.settings.get(key)
            && key.ends_with(".exclude")
            && former.split(',').any(|old| !old.is_empty() && value.split(',').all(|new| new != old))
        {
            let what = format!("{key}={value} replaces {former}");
            warnings.push(Error::failed(what, "To keep an exclusion, name it again."));
        }
    }
    warnings
}

/// Stop all requests to the source. The copies stay readable and read-only.
#[derive(Debug, Args)]
pub struct Pause {
    /// Name of the link
    name: String,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Pause {
    type Output = Summary<Changed>;
    const EXAMPLES: &'static [Example] = &[example("millrace link pause old").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        apply(cx.cluster().await?, request(link_action::PAUSE, &self.name), self.only, "paused").await
    }
}

/// Continue a paused link, and let its failed copies compare with the source again.
///
/// On a link that is not paused, it also clears the warnings about records that the source deleted before their copy.
#[derive(Debug, Args)]
pub struct Resume {
    /// Name of the link
    name: String,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Resume {
    type Output = Summary<Changed>;
    const EXAMPLES: &'static [Example] = &[example("millrace link resume old").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        apply(cx.cluster().await?, request(link_action::RESUME, &self.name), self.only, "resumed").await
    }
}

/// Delete a link and its credentials. Promoted topics, group offsets, ACLs and quotas stay.
#[derive(Debug, Args)]
pub struct Delete {
    /// Name of the link
    name: String,
    /// Also delete the topics that are not promoted. Without it, the link must have none
    #[arg(long)]
    delete_copies: bool,
    #[command(flatten)]
    safety: Destructive,
}

impl Subcommand for Delete {
    type Output = Summary<Changed>;
    const EXAMPLES: &'static [Example] =
        &[example("millrace link delete old --delete-copies --yes").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        let client = cx.cluster().await?;
        let mut done = "deleted".to_owned();
        let link = describe(client, &self.name).await?;

        if link.topics.iter().any(LinkedTopic::is_promoted) && self.safety.shows_losses() {
            self.confirm_differences(client, &link).await?;
        }
        if self.delete_copies {
            let copies: Vec<String> =
                link.topics.into_iter().filter(|it| !it.is_promoted()).map(|it| it.name).collect();
            if !copies.is_empty() {
                let copies = format!("{} copied topic(s) on this cluster: {}", copies.len(), some(copies));
                self.safety.confirm(&format!(
                    "This deletes {copies}. It also deletes the link's ACLs and quotas that no other topic may need."
                ))?;
                done = format!("deleted with {copies}");
            }
        }

        let request = AlterLinksRequest { is_forced: self.delete_copies, ..request(link_action::DELETE, &self.name) };
        apply(client, request, self.safety.only, &done).await
    }
}

impl Delete {
    async fn confirm_differences(&self, client: &Client, link: &Link) -> Result<(), Error> {
        const MAX_LINES: usize = 10;

        let comparison = Comparison::fetch(client, link, SHORT_WAIT).await?;
        let differences = comparison.problems().chain(&comparison.left_behind).filter(|it| it.kind != "source");
        let lines: Vec<String> = differences.take(MAX_LINES).map(Difference::text).collect();
        if lines.is_empty() {
            return Ok(());
        }

        self.safety.confirm(&format!("This deletes the only report of what was not copied, such as:{}", listed(lines)))
    }
}
