//! Finds the producers whose open transactions block `read_committed` consumers.

use millrace_client::Client;

use crate::deadline::Deadline;
use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::transactions::{Open, Owner, survey};

/// A transaction gets a note, and then a warning, once it has been open this long.
const NOTE_MS: i64 = 2_000;
const WARNING_MS: i64 = 300_000;

pub async fn check(client: &Client, deadline: Deadline) -> Result<Vec<Finding>, Error> {
    let survey = survey(client, None, deadline).await?;
    let findings: Vec<_> = survey.open.iter().filter(|open| !open.blocked.is_empty()).filter_map(evaluate).collect();

    // Another check reports the partitions that have no leader.
    match survey.errors.into_iter().chain(survey.denied).next() {
        Some(error) if findings.is_empty() => Err(error),
        _ => Ok(findings),
    }
}

fn evaluate(open: &Open) -> Option<Finding> {
    let finding = |severity| Some(Finding::new(severity, open.what(), open.remedy()));
    match (&open.owner, open.age_ms().unwrap_or(0)) {
        (Owner::Nobody, _) => finding(Severity::Problem),
        // Its age comes from a record's timestamp, which the producer chooses.
        (Owner::Unconfirmed | Owner::Hidden, NOTE_MS..) => finding(Severity::Note),
        (_, WARNING_MS..) => finding(Severity::Warning),
        (_, NOTE_MS..) => finding(Severity::Note),
        _ => None,
    }
}
