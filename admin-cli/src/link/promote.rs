//! `millrace link promote`. The command waits until the copies seem complete. The brokers then stop copying, compare
//! for themselves, and either promote all the topics or continue copying.

use std::time::{Duration, Instant};

use clap::Args;
use millrace_admin::doctor::Severity;
use millrace_admin::links::{Link, LinkedPartition, LinkedTopic};
use millrace_client::Client;
use millrace_wire::extensions::{AlterLinksRequest, link_action, link_state};
use serde::Serialize;
use tokio::time::sleep;

use super::options::{LINKED, TopicFilter};
use super::requests::{POLL_INTERVAL, alter, describe, describe_refreshed};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Progress, Render, Row, listed};
use crate::terminal::Destructive;
use crate::text::{some, visible};

/// The source's end offsets must stay the same for this long.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// The command says what it waits for after this long without progress.
const NOTICE_TIME: Duration = Duration::from_secs(5);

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
    /// Promote now, without the source. What is not copied yet is lost, and open transactions are aborted
    #[arg(long)]
    force: bool,
    /// Give up after this long without progress
    #[arg(long, value_name = "SECONDS", default_value_t = 180)]
    max_wait: u64,
    #[command(flatten)]
    safety: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Promoted {
    link: String,
    forced: bool,
    dry_run: bool,
    topics: Vec<PromotedTopic>,
    /// In a dry run, those that would be aborted.
    aborted_transactions: Vec<Aborted>,
}

#[derive(Debug, Serialize)]
struct PromotedTopic {
    name: String,
    /// The offsets that the source was last known to have beyond the copy. Null if that is unknown.
    lag: Option<i64>,
}

#[derive(Debug, Serialize)]
struct Aborted {
    topic: String,
    partition: i32,
    producer_id: i64,
    first_offset: i64,
}

impl Row for PromotedTopic {
    fn columns(columns: &mut Columns<PromotedTopic>) {
        columns.text("TOPIC", |topic| topic.name.clone());
        columns.number("LAST KNOWN LAG", |topic| topic.lag.map_or_else(|| "unknown".to_owned(), |lag| lag.to_string()));
    }
}

impl Row for Aborted {
    fn columns(columns: &mut Columns<Aborted>) {
        columns.text("ABORTED IN", |txn| format!("{}-{}", txn.topic, txn.partition));
        columns.number("FROM OFFSET", |txn| txn.first_offset);
        columns.number("SOURCE'S PRODUCER ID", |txn| txn.producer_id);
    }
}

impl Render for Promoted {
    fn page(&self, page: &mut Page) {
        let count = self.topics.len();
        if self.dry_run {
            page.line(format!("{count} topic(s) of link {} would be promoted", self.link));
            page.section(&self.topics);
            page.section(&self.aborted_transactions);
            return;
        }

        page.line(format!("{count} topic(s) of link {} promoted; restart the applications on this cluster", self.link));

        if self.forced {
            page.section(&self.topics);
            page.section(&self.aborted_transactions);
        }
    }

    fn names(&self) -> Vec<String> {
        self.topics.iter().map(|topic| topic.name.clone()).collect()
    }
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
        self.filter.check(&link)?;

        let remaining = self.remaining(&link);
        if !remaining.is_empty() {
            self.check_possible(&link, &remaining)?;
            self.safety.confirm(&self.question(&link, &remaining))?;
        }
        if self.safety.dry_run() {
            return Ok(self.result(&link));
        }

        let name = &self.name;
        cx.set_interrupt_message(format!("A promotion that has begun continues. See `millrace link status {name}`."));
        let link = self.promote(&client).await?;
        Ok(self.result(&link))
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

    fn check_possible(&self, link: &Link, topics: &[&LinkedTopic]) -> Result<(), Error> {
        if self.force {
            return Ok(());
        }
        if link.state == link_state::PAUSED {
            let remedy = format!("Run `millrace link resume {}`, or add --force if the source is lost.", link.name);
            return Err(Error::failed(format!("link {} is paused", link.name), remedy));
        }

        let Some(failed) = topics.iter().find(|topic| topic.state == link_state::FAILED) else { return Ok(()) };
        let what = format!("the copy of {} has failed: {}", failed.name, failed.error.as_deref().unwrap_or_default());
        let remedy = "Delete that topic here to copy it again, or promote it alone with --topics and --force.";
        Err(Error::failed(what, remedy))
    }

    fn question(&self, link: &Link, topics: &[&LinkedTopic]) -> String {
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

        format!("This ends the copying of {} topic(s) for good: {names}.{}", topics.len(), listed(lines))
    }

    /// Returns the link once all brokers show the topics as promoted.
    async fn promote(&self, client: &Client) -> Result<Link, Error> {
        let mut progress = Progress::items(0, "offsets");
        let mut quiet = QuietTime::default();
        let mut least_lag = i64::MAX;
        let mut progressed = Instant::now();
        let mut noticed = String::new();

        loop {
            let link = describe(client, &self.name).await?;
            let topics = self.remaining(&link);
            if topics.is_empty() && link.is_applied {
                return Ok(link);
            }
            self.check_possible(&link, &topics)?;

            let lag: i64 = topics.iter().map(|topic| topic.known_lag()).sum();
            let length: i64 = topics.iter().map(|topic| topic.source_length()).sum();
            progress.note("offsets".to_owned(), length.unsigned_abs());
            progress.at((length - lag).max(0).unsigned_abs());
            if lag < least_lag && topics.iter().all(|topic| topic.lag.is_some()) {
                least_lag = lag;
                progressed = Instant::now();
            }

            let cause = match self.wait(&link, &topics, &mut quiet) {
                Wait::For(cause) => cause,
                Wait::Nothing => {
                    let topics = topics.iter().map(|topic| topic.name.clone()).collect();
                    let name = self.name.clone();
                    let request =
                        AlterLinksRequest { action: link_action::PROMOTE, name, topics, ..Default::default() };
                    alter(client, &AlterLinksRequest { is_forced: self.force, ..request }).await?;
                    quiet = QuietTime::default();
                    "the brokers to end the promotion".to_owned()
                }
            };

            if progressed.elapsed() > Duration::from_secs(self.max_wait) {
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
            let findings: String = link.findings.iter().map(|finding| format!("; {}", finding.what)).collect();
            return Wait::For(format!("the brokers to end the promotion{findings}"));
        }
        let problem = link.findings.iter().find(|finding| finding.severity == Severity::Problem);
        if let Some(problem) = problem.filter(|_| self.filter.is_all()) {
            return Wait::For(format!("the end of a problem, unless --topics selects other topics: {}", problem.what));
        }
        if let Some(cause) = topics.iter().find_map(|topic| incomplete(topic)) {
            *quiet = QuietTime::default();
            return Wait::For(cause);
        }

        if quiet.has_passed(topics) {
            return Wait::Nothing;
        }
        let cancelled = topics.iter().find_map(|topic| topic.cancelled.as_ref());
        Wait::For(format!(
            "the producers at the source to stop{}",
            cancelled.map(|it| format!(" ({it})")).unwrap_or_default()
        ))
    }

    fn result(&self, link: &Link) -> Promoted {
        let mut promoted = Promoted {
            link: link.name.clone(),
            forced: self.force,
            dry_run: self.safety.dry_run(),
            topics: Vec::new(),
            aborted_transactions: Vec::new(),
        };

        for topic in self.filter.select(link) {
            let lag = if self.force || promoted.dry_run { topic.lag } else { Some(0) };
            promoted.topics.push(PromotedTopic { name: topic.name.clone(), lag });
            for partition in &topic.partitions {
                let is_foreseen = self.force && promoted.dry_run && !topic.is_promoted();
                let aborted = if is_foreseen { &partition.open_transactions } else { &partition.aborted_transactions };
                promoted.aborted_transactions.extend(aborted.iter().map(|txn| Aborted {
                    topic: topic.name.clone(),
                    partition: partition.partition,
                    producer_id: txn.producer_id,
                    first_offset: txn.first_offset,
                }));
            }
        }
        promoted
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
    } else {
        topic.partitions.iter().any(is_behind).then(|| format!("{name} to catch up with the source"))
    }
}

/// The end offsets as of the first sample in which they had their current values.
#[derive(Default)]
struct QuietTime(Option<(Instant, Vec<i64>)>);

impl QuietTime {
    fn has_passed(&mut self, topics: &[&LinkedTopic]) -> bool {
        let ends: Vec<i64> = topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.end_offset).collect();

        match &self.0 {
            Some((since, before)) if *before == ends => since.elapsed() >= QUIET_TIME,
            _ => {
                self.0 = Some((Instant::now(), ends));
                false
            }
        }
    }
}
