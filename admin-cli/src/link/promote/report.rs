//! What `millrace link promote` prints.

use millrace_admin::doctor::Severity;
use millrace_admin::links::Link;
use serde::Serialize;

use crate::link::comparison::{Comparison, Difference};
use crate::link::options::TopicFilter;
use crate::output::{Columns, Page, Render, Row};

#[derive(Debug, Serialize)]
pub struct Promoted {
    link: String,
    forced: bool,
    dry_run: bool,
    topics: Vec<PromotedTopic>,
    /// In a dry run, those that would be aborted.
    aborted_transactions: Vec<Aborted>,
    /// By this forced promotion and earlier ones.
    left_behind: Vec<Difference>,
    warnings: Vec<Difference>,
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
        } else {
            page.line(format!(
                "{count} topic(s) of link {} promoted; restart the applications on this cluster",
                self.link
            ));
        }

        if self.forced || self.dry_run {
            page.section(&self.topics);
            page.section(&self.aborted_transactions);
            page.section(&self.left_behind);
        }
        for warning in &self.warnings {
            warning.show(page);
        }
    }

    fn names(&self) -> Vec<String> {
        self.topics.iter().map(|topic| topic.name.clone()).collect()
    }
}

impl Promoted {
    pub fn new(link: &Link, comparison: Comparison, filter: &TopicFilter, forced: bool, dry_run: bool) -> Promoted {
        let mut promoted = Promoted {
            link: link.name.clone(),
            forced,
            dry_run,
            topics: Vec::new(),
            aborted_transactions: Vec::new(),
            warnings: warnings(link, &comparison, filter),
            left_behind: comparison.left_behind,
        };

        for topic in filter.select(link) {
            let lag = if forced || dry_run { topic.lag } else { Some(0) };
            promoted.topics.push(PromotedTopic { name: topic.name.clone(), lag });
            for partition in &topic.partitions {
                let is_foreseen = forced && dry_run && !topic.is_promoted();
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

/// What the applications may meet when they start here.
fn warnings(link: &Link, comparison: &Comparison, filter: &TopicFilter) -> Vec<Difference> {
    let concerning =
        comparison.differences.iter().filter(|difference| filter.concerns(difference) && difference.kind != "source");
    let mut warnings: Vec<_> =
        concerning.filter(|it| it.severity != Severity::Note || it.command.is_some()).cloned().collect();

    warnings.extend(link.active_groups.iter().map(|group| Difference {
        severity: Severity::Warning,
        kind: "group".to_owned(),
        name: group.clone(),
        topic: None,
        what: "the group has members at the source, whose later commits for promoted topics are not copied".to_owned(),
        remedy: "Stop them there before you start them here.".to_owned(),
        command: None,
    }));
    warnings.dedup_by(|a, b| a.name == b.name && a.what == b.what);
    warnings
}
