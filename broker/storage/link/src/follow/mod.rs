//! The coordinator of a link: follows the source's topics, settings, group offsets, ACLs and quotas in rounds, and
//! performs planned promotions.

pub(crate) mod access;
mod offsets;
mod progress;
mod promotion;
mod snapshot;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::link::{CopyState, LinkCommand, LinkSpec, LinkState};
use millrace_metadata::{ErrorCode, Image};
use tokio::time::{sleep, timeout};

use self::offsets::{OffsetSync, Pass};
use self::progress::Checkpoints;
use self::snapshot::Snapshot;
use crate::context::{Context, CoordinatorReport};
use crate::error::LinkError;
use crate::findings::Findings;
use crate::source::credentials;

/// The least time between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(200);
const SOURCE_REMEDY: &str = "The link retries by itself. Every broker here must reach the source's \
    advertised.listeners. If the source's address or credentials have changed, run `millrace link alter`.";

/// What the rounds of one coordinator remember.
#[derive(Default)]
struct Memory {
    offsets: OffsetSync,
    checkpoints: Checkpoints,
}

/// Runs until it is dropped.
pub(crate) async fn run(cx: Arc<Context>) {
    let mut images = cx.host.images();

    while images.wait_for(|image| cx.is_coordinator(image)).await.is_ok() {
        let mut memory = Memory::default();

        while cx.is_coordinator(&cx.host.image()) {
            coordinate(&cx, &mut memory).await;

            sleep(MIN_PAUSE).await;
            let due = images.wait_for(|image| !cx.is_coordinator(image) || is_promoting(&cx, image));
            let _ = timeout(cx.settings.interval.saturating_sub(MIN_PAUSE), due).await.is_ok();
        }
        *cx.reports.coordinator.lock() = None;
    }
}

fn is_promoting(cx: &Context, image: &Image) -> bool {
    image.copies(cx.link.id).any(|(_, copy)| copy.state == CopyState::Promoting)
}

async fn coordinate(cx: &Context, memory: &mut Memory) {
    let before = cx.reports.coordinator.lock().clone().unwrap_or_default();
    let mut report = CoordinatorReport { findings: Findings::default(), ..before.clone() };

    if let Err(error) = rotate_credentials(cx).await {
        report.findings.warning("", error, "Check secrets.keys.location on every broker.");
    }

    match cx.link.state {
        LinkState::Paused => {}
        // The source may have been shut down for good.
        LinkState::Promoted => {
            if let Ok(snapshot) = Snapshot::take(cx).await {
                topics::find_later_topics(cx, &snapshot, &mut report.findings);
                let _ = progress::find_later_writes(cx, &snapshot, &mut report.findings).await;
            }
        }
        LinkState::Active => {
            if let Err(error) = round(cx, memory, &mut report).await {
                report.findings.problem("", error, SOURCE_REMEDY);
            }
        }
    }

    let known = before.findings.to_wire();
    for finding in report.findings.to_wire().iter().filter(|finding| finding.is_problem && !known.contains(finding)) {
        tracing::warn!(link = cx.link.name, problem = finding.what, "the link needs attention");
    }
    *cx.reports.coordinator.lock() = Some(report);
}

/// A step that fails does not keep the later ones from running, unless they depend on it.
async fn round(cx: &Context, memory: &mut Memory, report: &mut CoordinatorReport) -> Result<(), LinkError> {
    let began_ms = cx.host.now_ms();
    let snapshot = Snapshot::take(cx).await?;
    topics::follow(cx, &snapshot, &mut report.findings).await?;
    report.refreshed_ms = Some(began_ms);

    let image = cx.host.image();
    let ends = cx.local.ends(&image, &cx.link).await;
    let pass = Pass { cx, image: &image, snapshot: &snapshot, ends: &ends };

    let steps = [
        memory.checkpoints.advance(cx, &image, &snapshot, &ends).await,
        progress::find_later_writes(cx, &snapshot, &mut report.findings).await,
        access::follow_acls(cx, &snapshot.client).await,
        access::follow_quotas(cx, &snapshot.client).await,
        if is_promoting(cx, &image) {
            promotion::advance(&pass, &mut memory.offsets, report).await
        } else {
            memory.offsets.copy(&pass, report).await.map(drop)
        },
    ];

    for error in steps.into_iter().filter_map(Result::err) {
        let lacks_rights =
            matches!(&error, LinkError::Source(it) if it.code() == Some(ErrorCode::ClusterAuthorizationFailed));
        report.findings.problem("", error, if lacks_rights { access::RIGHTS_REMEDY } else { SOURCE_REMEDY });
    }
    Ok(())
}

async fn rotate_credentials(cx: &Context) -> Result<(), LinkError> {
    if let Some(credentials) = credentials::rotated(&*cx.host, &cx.link).await? {
        let spec = LinkSpec { credentials, ..cx.link.spec.clone() };
        cx.submit(LinkCommand::Alter { version: cx.link.version, spec }).await?;
    }
    Ok(())
}
