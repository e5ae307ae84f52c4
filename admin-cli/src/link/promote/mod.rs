//! `millrace link promote`. The command waits until the copies seem complete. The brokers then stop copying, compare
//! for themselves, and either promote all the topics or continue copying.

mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use clap::Args;
use millrace_admin::doctor::Severity;
use millrace_admin::links::{Link, LinkedPartition, LinkedTopic};
use millrace_client::Client;
use millrace_wire::extensions::{AlterLinksRequest, link_action, link_state};
use tokio::time::sleep;

use self::report::Promoted;
use super::comparison::{Comparison, Difference, LONG_WAIT, SHORT_WAIT};
use super::options::{LINKED, TopicFilter};
use super::requests::{POLL_INTERVAL, alter, describe, describe_refreshed};
use super::verify::compare_topics;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::connection::Outage;
use crate::error::Error;
use crate::output::{Progress, listed};
use crate::terminal::Destructive;
use crate::text::{some, visible};

/// The source's end offsets must stay the same for this long.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// The command says what it waits for after this long without progress.
const NOTICE_TIME: Duration = Duration::from_secs(5);
const MAX_GROUP_WARNINGS: usize = 10;

/// Wait until the copies are complete, and make them writable.
///
/// Stop the producers and consumers at the source first. Promote topics together if transactions span them. Afterwards
/// restart the applications with this cluster's address: records and groups have the same offsets here.
#[derive(Debug, Args)]
pub struct Promote {
    /// Name of the link
    name: String,
    #[command(flatten)]
    filter: TopicFilter,
    /// Promote now, whatever differs. What is not copied yet is lost and listed, and open transactions are aborted
    #[arg(long)]
    force: bool,
    /// Give up after this long without progress
    #[arg(long, value_name = "SECONDS", default_value_t = 180)]
    max_wait: u64,
    #[command(flatten)]
    safety: Destructive,
}

impl Subcommand for Promote {
    type Output = Promoted;
    const EXAMPLES: &'static [Example] = &[
        example("millrace link promote old --yes").given(LINKED).on(Stage::Link),
        example("millrace link promote old --force --topics orders --yes").given(LINKED).on(Stage::Link),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Promoted, Error> {
        let client = cx.cluster().await?.clone();
        let link = if self.force {
            describe(&client, &self.name).await?
        } else {
            describe_refreshed(&client, &self.name).await?
        };
        let before = Comparison::fetch_or_warn(cx, &client, &link, SHORT_WAIT).await;
        let link = describe(&client, &self.name).await?;
        self.filter.check(&link)?;

        let remaining = self.remaining(&link);
        if !remaining.is_empty() {
            self.check_possible(&link, &remaining)?;
            self.safety.confirm(&self.question(&link, &remaining, &before))?;
        }
        if self.safety.dry_run() {
            alter(&client, &self.request(&remaining)).await?;
            if let Some(topic) = remaining.iter().find(|topic| !topic.has_all_partitions()) {
                let what = format!(
                    "some partitions of {} have no leader, so their lag and transactions are unknown",
                    topic.name
                );
                cx.warn(&Error::failed(what, "Run `millrace doctor` to find the cause."));
            }
            return Ok(Promoted::new(&link, before, &self.filter, self.force, true));
        }

        let name = &self.name;
        cx.set_interrupt_message(format!("A promotion that has begun continues. See `millrace link status {name}`."));
        let mut latest = before;
        let link = self.promote(&client, &mut latest).await?;

        // The promotion ends the comparison of offsets and ACLs, so those findings come from before it.
        let mut after = Comparison::fetch_or_warn(cx, &client, &link, Duration::ZERO).await;
        let known: BTreeSet<String> = after.differences.iter().map(Difference::text).collect();
        latest.differences.retain(|it| {
            matches!(it.kind.as_str(), "acl" | "quota" | "settings" | "group") && !known.contains(&it.text())
        });
        after.differences.extend(latest.differences);
        Ok(Promoted::new(&link, after, &self.filter, self.force, false))
    }
}

/// What stands between the copies and their promotion.
enum Wait {
    Nothing,
    /// The cause, in words.
    For(String),
}

impl Promote {
    fn remaining<'a>(&self, link: &'a Link) -> Vec<&'a LinkedTopic> {
        self.filter.select(link).into_iter().filter(|topic| !topic.is_promoted()).collect()
    }

    fn request(&self, topics: &[&LinkedTopic]) -> AlterLinksRequest {
        AlterLinksRequest {
            action: link_action::PROMOTE,
            name: self.name.clone(),
            topics: topics.iter().map(|topic| topic.name.clone()).collect(),
            is_forced: self.force,
            validate_only: self.safety.dry_run(),
            ..Default::default()
        }
    }

    fn check_possible(&self, link: &Link, topics: &[&LinkedTopic]) -> Result<(), Error> {
        if self.force {
            return Ok(());
        }
        if link.state == link_state::PAUSED {
            let mut remedy = format!("Run `millrace link resume {}`, or add --force if the source is lost.", link.name);
            if topics.iter().any(|topic| topic.state == link_state::PROMOTING) {
                remedy.push_str(" The promotion has begun, and may end by itself once the link resumes.");
            }
            return Err(Error::failed(format!("link {} is paused", link.name), remedy));
        }

        let Some(failed) = topics.iter().find(|topic| topic.state == link_state::FAILED) else { return Ok(()) };
        let what = format!("the copy of {} has failed: {}", failed.name, failed.error.as_deref().unwrap_or_default());
        let remedy = "Delete that topic here to copy it again, or promote it alone with --topics and --force.";
        Err(Error::failed(what, remedy))
    }

    fn question(&self, link: &Link, topics: &[&LinkedTopic], comparison: &Comparison) -> String {
        let names = some(topics.iter().map(|topic| topic.name.clone()));
        let mut lines = Vec::new();

        if self.force {
            let lag: i64 = topics.iter().map(|topic| topic.known_lag()).sum();
            let bound = if topics.iter().all(|topic| topic.lag.is_some()) { "" } else { "at least " };
            lines.push(format!("The last known lag is {bound}{lag} offset(s). Those records will be missing here."));
            lines.push("Open transactions are aborted, although they may have committed at the source.".to_owned());
        } else {
            lines.push("Stop their producers at the source first: what they write later is not copied.".to_owned());
            if !link.active_groups.is_empty() {
                let groups = some(link.active_groups.clone());
                lines.push(format!("These groups have members there, whose later commits are not copied: {groups}."));
            }
        }

        let groups = comparison.differences.iter().filter(|it| it.kind == "group" && it.severity == Severity::Warning);
        lines
            .extend(groups.filter(|it| self.filter.concerns(it)).take(MAX_GROUP_WARNINGS).map(|it| visible(it.text())));

        format!("This ends the copying of {} topic(s) for good: {names}.{}", topics.len(), listed(lines))
    }

    /// Returns the link once all brokers show the topics as promoted. `latest` gets each new comparison.
    async fn promote(&self, client: &Client, latest: &mut Comparison) -> Result<Link, Error> {
        let mut progress = Progress::items(0, "offsets");
        let mut quiet = QuietTime::default();
        let mut least_work = i64::MAX;
        let mut progressed = Instant::now();
        let mut noticed = String::new();
        let max_wait = Duration::from_secs(self.max_wait);
        let mut outage = Outage::after_response().at_most(max_wait);

        loop {
            let Some(link) = outage.tolerate(describe(client, &self.name).await)? else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            let topics = self.remaining(&link);
            if topics.is_empty() && link.is_applied {
                return Ok(link);
            }
            self.check_possible(&link, &topics)?;

            let lag: i64 = topics.iter().map(|topic| topic.known_lag()).sum();
            let length: i64 = topics.iter().map(|topic| topic.source_length()).sum();
            progress.note("offsets".to_owned(), length.unsigned_abs());
            progress.at((length - lag).max(0).unsigned_abs());

            let unverified = topics.iter().flat_map(|topic| &topic.partitions).filter(|it| it.is_unverified).count();
            let work = lag + unverified as i64;
            if work < least_work && topics.iter().all(|topic| topic.lag.is_some()) {
                least_work = work;
                progressed = Instant::now();
            }

            let mut wait = self.wait(&link, &topics, &mut quiet);
            if matches!(wait, Wait::Nothing) && !self.force {
                // If the coordinator fails, the comparison is not fresh, and the command waits for the next one.
                *latest = Comparison::fetch(client, &link, LONG_WAIT).await.unwrap_or_default();
                let began = Instant::now();
                wait = self.reconcile(client, &link, &topics, latest, &progress).await?;
                progressed += began.elapsed();
                outage = Outage::after_response().at_most(max_wait);
            }

            let cause = match wait {
                Wait::For(cause) => cause,
                Wait::Nothing => {
                    alter(client, &self.request(&topics)).await?;
                    quiet = QuietTime::default();
                    "the brokers to end the promotion".to_owned()
                }
            };

            if progressed.elapsed() > max_wait {
                let what = format!("no progress for {} s while waiting for {cause}", self.max_wait);
                let has_begun = topics.iter().any(|topic| topic.state == link_state::PROMOTING);
                let next = if has_begun {
                    "The promotion has begun, and may still end by itself."
                } else {
                    "Remove the cause, and repeat this."
                };
                let remedy = format!("`millrace link status {}` shows each topic. {next}", self.name);
                return Err(Error::failed(what, remedy));
            }
            if progressed.elapsed() > NOTICE_TIME && cause != noticed {
                progress.line(&visible(format!("waiting for {cause}")));
                noticed = cause;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks what the end offsets do not show.
    async fn reconcile(
        &self,
        client: &Client,
        link: &Link,
        topics: &[&LinkedTopic],
        comparison: &Comparison,
        progress: &Progress,
    ) -> Result<Wait, Error> {
        if !comparison.is_fresh {
            return Ok(Wait::For("a comparison with the source".to_owned()));
        }
        if let Some(problem) = comparison.problems().find(|problem| self.filter.concerns(problem)) {
            return Ok(Wait::For(format!("the end of a problem: {}", problem.text())));
        }

        let doubted: Vec<_> = topics.iter().copied().filter(|topic| comparison.doubts_keys(&topic.name)).collect();
        if !doubted.is_empty() {
            progress.line(&format!("comparing the keys of {}", some(doubted.iter().map(|topic| topic.name.clone()))));
            compare_topics(client, link, &doubted, comparison).await?.require_equal()?;
        }
        Ok(Wait::Nothing)
    }

    fn wait(&self, link: &Link, topics: &[&LinkedTopic], quiet: &mut QuietTime) -> Wait {
        let is_promoting = |topic: &&LinkedTopic| topic.state == link_state::PROMOTING;

        if topics.is_empty() {
            return Wait::For("all brokers to apply the promotion".to_owned());
        }
        // Repeating a forced promotion changes nothing, and it takes over a planned one.
        if self.force {
            return Wait::Nothing;
        }
        if topics.iter().any(is_promoting) {
            let errors = topics.iter().filter_map(|it| Some(format!("; {}: {}", it.name, it.error.as_ref()?))).take(1);
            let findings = link.findings.iter().map(|finding| format!("; {}", finding.what));
            let causes: String = errors.chain(findings).collect();
            return Wait::For(format!("the brokers to end the promotion{causes}"));
        }
        let problem = link.findings.iter().find(|finding| finding.severity == Severity::Problem);
        if let Some(problem) = problem.filter(|_| self.filter.is_all()) {
            return Wait::For(format!("the end of a problem, unless --topics selects other topics: {}", problem.what));
        }
        quiet.observe(topics);
        if let Some(cause) = topics.iter().find_map(|topic| incomplete(topic)) {
            quiet.since = None;
            return Wait::For(cause);
        }

        if quiet.since.is_some_and(|since| since.elapsed() >= QUIET_TIME) {
            return Wait::Nothing;
        }
        if !quiet.busy.is_empty() {
            return Wait::For(format!("the producers of {} at the source to stop", some(quiet.busy.clone())));
        }

        let cancelled = topics.iter().find_map(|topic| topic.cancelled.as_ref()).map(|it| format!(" ({it})"));
        Wait::For(format!("the applications at the source to stop{}", cancelled.unwrap_or_default()))
    }
}

/// Why the copy is not equal to its source, if it is not.
fn incomplete(topic: &LinkedTopic) -> Option<String> {
    let name = &topic.name;
    let has_open_transaction =
        |it: &LinkedPartition| it.source_stable_offset == Some(it.end_offset) && it.lag > Some(0);
    let is_behind = |it: &LinkedPartition| it.lag != Some(0) || Some(it.start_offset) < it.source_start_offset;

    if let Some(error) = &topic.error {
        Some(format!("{name}: {error}"))
    } else if !topic.has_all_partitions() {
        Some(format!("the leaders of {name} on this cluster"))
    } else if topic.partitions.iter().any(has_open_transaction) {
        Some(format!("the end of a transaction in {name} at the source"))
    } else if topic.partitions.iter().any(is_behind) {
        Some(format!("{name} to catch up with the source"))
    } else {
        let is_unverified = topic.partitions.iter().any(|it| it.is_unverified);
        is_unverified.then(|| format!("the comparison of the last batches of {name} with the source"))
    }
}

/// Since when the end offsets have stayed the same.
#[derive(Default)]
struct QuietTime {
    since: Option<Instant>,
    ends: BTreeMap<String, Vec<i64>>,
    /// The topics that have changed last.
    busy: Vec<String>,
}

impl QuietTime {
    fn observe(&mut self, topics: &[&LinkedTopic]) {
        let mut busy = Vec::new();
        for topic in topics {
            let ends: Vec<i64> = topic.partitions.iter().map(|partition| partition.end_offset).collect();
            if self.ends.insert(topic.name.clone(), ends.clone()).is_some_and(|before| before != ends) {
                busy.push(topic.name.clone());
            }
        }

        if !busy.is_empty() {
            self.busy = busy;
            self.since = None;
        }
        self.since.get_or_insert_with(Instant::now);
    }
}
