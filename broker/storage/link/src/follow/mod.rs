//! The coordinator of a link: runs its rounds, and publishes and stores their comparisons.

mod acls;
mod checkpoints;
mod groups;
mod missing;
mod pass;
mod promotion;
mod quotas;
mod records;
mod round;
mod siblings;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::link::{LinkCommand, LinkSpec, LinkState};
use millrace_metadata::{ApiError, ErrorCode};
use tokio::time::{Instant, sleep};

use self::groups::Goals;
use self::round::{Rounds, report_failure};
use crate::comparison::{COMPARISON, Comparison, Kind};
use crate::context::{Context, promoting};
use crate::documents;
use crate::error::LinkError;
use crate::findings::summarize;
use crate::reports::{CoordinatorReport, Moves};
use crate::source::credentials;

/// The least time between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(200);
const MAX_LOGGED_PROBLEMS: usize = 100;
/// Limits what comparisons add to the metadata log: for new offsets, and for new problems.
const PROGRESS_BYTES_PER_MS: u128 = 2;
const PROBLEM_BYTES_PER_MS: u128 = 200;
/// An unchanged comparison is stored again after this long, for its times.
const REWRITE_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Default)]
struct Coordinator {
    rounds: Rounds,
    stored: Option<(Instant, Arc<Comparison>)>,
}

/// Runs until it is dropped.
pub(crate) async fn run(cx: Arc<Context>) {
    let mut images = cx.host.images();

    while images.wait_for(|image| cx.is_coordinator(image)).await.is_ok() {
        let mut coordinator = Coordinator::default();

        while cx.is_coordinator(&cx.host.image()) {
            coordinator.coordinate(&cx).await;

            sleep(MIN_PAUSE).await;
            tokio::select! {
                _ = images.wait_for(|image| !cx.is_coordinator(image) || !promoting(image, cx.link.id).is_empty()) => {}
                () = cx.reports.requests.arrived() => {}
                () = sleep(cx.settings.interval.saturating_sub(MIN_PAUSE)) => {}
            }
        }
        *cx.reports.coordinator.lock() = None;
    }
}

impl Coordinator {
    async fn coordinate(&mut self, cx: &Context) {
        let requests = cx.reports.requests.take();
        let mut goals = Goals { requests: requests.iter().map(|it| it.moves.clone()).collect(), ..Goals::default() };
        let before = cx.reports.report(&cx.host.image(), &cx.link, cx.host.id());
        let mut comparison = Comparison::clone(&before.comparison);

        comparison.differences.retain(|kind, _| kind != Kind::Source);
        if let Err(error) = rotate_credentials(cx).await {
            comparison.differences.of(Kind::Source).warning("", error, "Check secrets.keys.location on every broker.");
        }

        if !requests.is_empty() {
            self.rounds.searched_at = None;
        }

        let mut command = None;
        if cx.link.state != LinkState::Paused {
            match self.rounds.run(cx, &mut goals, &mut comparison).await {
                Ok(decided) => command = decided,
                // The source may have been shut down for good.
                Err(error) if cx.link.state == LinkState::Promoted => {
                    let what = format!("later records and commits at the source are unknown: {error}");
                    comparison.differences.of(Kind::Source).warning(
                        "",
                        what,
                        "If the source is shut down, delete the link.",
                    );
                }
                Err(error) => report_failure(&mut comparison, &error),
            }
        }

        let comparison = publish(cx, &before, comparison);
        // The next round tries again.
        if let Err(error) = self.store(cx, &comparison).await {
            tracing::warn!(link = cx.link.name, %error, "failed to store the comparison with the source");
        }
        for request in requests {
            let _ = request.reply.send(move_result(&request.moves, &goals, &comparison));
        }

        // The end of a promotion can restart this task.
        if let Some(command) = command
            && let Err(error) = cx.submit(command).await
        {
            tracing::warn!(link = cx.link.name, error = error.message, "failed to end a promotion; retrying");
        }
    }

    async fn store(&mut self, cx: &Context, comparison: &Arc<Comparison>) -> Result<(), LinkError> {
        if self.is_due(cx, comparison) {
            documents::update(&*cx.host, &cx.link, COMPARISON, |stored| *stored = Comparison::clone(comparison))
                .await?;
            self.stored = Some((Instant::now(), comparison.clone()));
        }
        Ok(())
    }

    fn is_due(&self, cx: &Context, comparison: &Comparison) -> bool {
        let image = cx.host.image();
        let document = image.documents().get(&documents::key(&cx.link, COMPARISON));
        let Some(((at, stored), document)) = self.stored.as_ref().zip(document) else { return true };

        let bytes_per_ms = if stored.differences.problems().ne(comparison.differences.problems()) {
            PROBLEM_BYTES_PER_MS
        } else if stored.differences != comparison.differences
            || stored.ends != comparison.ends
            || stored.share_starts != comparison.share_starts
        {
            PROGRESS_BYTES_PER_MS
        } else {
            return at.elapsed() >= REWRITE_INTERVAL;
        };
        at.elapsed().as_millis() * bytes_per_ms >= document.value.len() as u128
    }
}

fn publish(cx: &Context, before: &CoordinatorReport, mut comparison: Comparison) -> Arc<Comparison> {
    comparison.differences.truncate();
    let [known, problems] = [&*before.comparison, &comparison]
        .map(|it| summarize(it.differences.problems().map(|(_, finding)| finding), MAX_LOGGED_PROBLEMS));
    for problem in problems.iter().filter(|problem| !known.contains(problem)) {
        tracing::warn!(link = cx.link.name, problem = problem.what, "the link needs attention");
    }

    let is_refreshed = before.is_refreshed || comparison.compared_ms != before.comparison.compared_ms;
    let comparison = Arc::new(comparison);
    *cx.reports.coordinator.lock() = Some(CoordinatorReport { is_refreshed, comparison: comparison.clone() });
    comparison
}

/// A group's error comes first, because it may be why the others have no result.
fn move_result(moves: &Moves, goals: &Goals, comparison: &Comparison) -> Result<(), ApiError> {
    for result in moves.keys().filter_map(|id| goals.move_results.get(id)) {
        result.clone()?;
    }

    if moves.keys().all(|id| goals.move_results.contains_key(id)) { Ok(()) } else { Err(not_compared(comparison)) }
}

fn not_compared(comparison: &Comparison) -> ApiError {
    let cause = comparison.differences.problems().next().map(|(_, finding)| finding.text());
    ApiError::new(
        ErrorCode::OffsetNotAvailable,
        cause.unwrap_or_else(|| "The link does not read the source.".to_owned()),
    )
}

async fn rotate_credentials(cx: &Context) -> Result<(), LinkError> {
    if let Some(credentials) = credentials::rotated(&*cx.host, &cx.link).await? {
        let spec = LinkSpec { credentials, ..cx.link.spec.clone() };
        cx.submit(LinkCommand::Alter { version: cx.link.version, spec }).await?;
    }
    Ok(())
}
