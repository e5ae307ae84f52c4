//! One round: reads the source, changes what differs here, and records what still does.

use std::time::{Duration, Instant};

use millrace_client::name_of;
use millrace_metadata::link::{LinkCommand, LinkState};
use millrace_metadata::{ErrorCode, Image};
use tokio::time::sleep;

use super::checkpoints::Checkpoints;
use super::groups::{self, Goals, GroupSync};
use super::pass::Pass;
use super::promotion::Promotion;
use super::records::{LateStarts, Standstills};
use super::siblings::siblings;
use super::{acls, missing, quotas, topics};
use crate::comparison::{Comparison, Kind};
use crate::context::{Context, promoting};
use crate::error::LinkError;
use crate::findings::Findings;
use crate::group_offsets::Stability;
use crate::local::LocalEnds;
use crate::source::access::RIGHTS_REMEDY;
use crate::source::hidden::Hidden;
use crate::source::snapshot::Snapshot;
use crate::{differences, gaps};

const SOURCE_REMEDY: &str = "The link retries by itself. Every broker here must reach the source's \
    advertised.listeners. If the source's address or credentials have changed, run `millrace link alter`.";
/// Kafka logs each denied request, and reads the size of each segment for an allowed one.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);
/// Covers two fetches from an idle source.
const FETCH_WAIT: Duration = Duration::from_secs(3);
const FETCH_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What the rounds of one coordinator remember.
#[derive(Default)]
pub(super) struct Rounds {
    groups: GroupSync,
    checkpoints: Checkpoints,
    standstills: Standstills,
    late_starts: LateStarts,
    hidden: Hidden,
    /// The last search for hidden topics. Without one, the next round searches.
    pub searched_at: Option<Instant>,
}

impl Rounds {
    /// Returns the command that ends a promotion. A step that fails does not keep the later ones from running.
    pub async fn run(
        &mut self,
        cx: &Context,
        goals: &mut Goals,
        comparison: &mut Comparison,
    ) -> Result<Option<LinkCommand>, LinkError> {
        let began_ms = cx.host.now_ms();
        let promoted = promoting(&cx.host.image(), cx.link.id);
        let is_active = cx.link.state == LinkState::Active;

        // The offsets come first, so that the snapshot has every topic and record that was written before them.
        let has_moves = goals.requests.iter().any(|moves| !moves.is_empty());
        let stability = if promoted.is_empty() && !has_moves { Stability::Committed } else { Stability::Stable };
        let groups = self.groups.read(cx, stability).await?;
        let (client, metadata) = cx.source.metadata(None).await?;
        let snapshot = Snapshot::take(client, metadata, &cx.host.image(), &cx.settings, Some(cx.link.id)).await?;

        let follows_rules = is_active && !has_only_promoted_topics(cx, &snapshot);
        if follows_rules {
            // A new topic's denials must be here before its records.
            let followed = acls::follow(cx, &snapshot, self.groups.known(), comparison).await;
            let has_acls = record(comparison, Kind::Acl, followed);
            record(comparison, Kind::Quota, quotas::follow(cx, &snapshot).await);
            *comparison.differences.of(Kind::Topic) = topics::follow(cx, &snapshot, has_acls).await?;
        } else {
            comparison.differences.retain(|kind, _| !matches!(kind, Kind::Acl | Kind::Quota | Kind::Settings));
            *comparison.differences.of(Kind::Topic) = if is_active {
                topics::follow(cx, &snapshot, false).await?
            } else {
                topics::find_uncopied(cx, &snapshot)
            };
        }

        self.find_hidden(cx, &snapshot).await?;
        self.hidden.report(comparison.differences.of(Kind::Topic));

        let image = cx.host.image();
        let ends = read_ends(cx, &image, &snapshot).await;
        let pass = Pass {
            cx,
            began_ms,
            groups: &groups,
            snapshot: &snapshot,
            hidden: &self.hidden,
            image: &image,
            ends: &ends,
        };
        *comparison.differences.of(Kind::Records) = self.standstills.compare(pass, comparison);
        self.late_starts.report(pass, comparison.differences.of(Kind::Records));
        comparison.compared_ms = Some(began_ms);

        if follows_rules {
            record(comparison, Kind::Settings, groups::settings::follow(pass, self.groups.known()).await);
        }

        let promotion = Promotion::new(pass, promoted);
        goals.complete = promotion.as_ref().map(Promotion::complete_topics).unwrap_or_default();
        let followed = self.groups.follow(pass, goals, comparison).await;
        record(comparison, Kind::Group, followed);

        let upkeep = [
            self.checkpoints.advance(pass).await,
            missing::delete_copies(pass).await,
            gaps::forget_deleted_copies(&*cx.host, &cx.link).await,
        ];
        for error in upkeep.into_iter().filter_map(Result::err) {
            report_failure(comparison, &error);
        }

        let Some(promotion) = promotion else { return Ok(None) };
        promotion.decide(&differences::all(&image, &cx.link, comparison), &mut self.groups, goals.has_offsets).await
    }

    async fn find_hidden(&mut self, cx: &Context, snapshot: &Snapshot) -> Result<(), LinkError> {
        if self.searched_at.is_none_or(|at| at.elapsed() >= SEARCH_INTERVAL) {
            self.hidden = Hidden::find(snapshot, &cx.settings).await?;
            self.searched_at = Some(Instant::now());
        }

        // The leaders of a copy report its errors.
        let image = cx.host.image();
        let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
        self.hidden.topics.retain(|name| {
            let has_copy = image.topic(name).is_some_and(|topic| topic.copy.is_some());
            !has_copy && !link.has_deleted(name) && snapshot.named(name).is_none()
        });
        Ok(())
    }
}

/// After a new connection to the source, this waits for the leaders' next fetches.
async fn read_ends(cx: &Context, image: &Image, snapshot: &Snapshot) -> LocalEnds {
    let connected_at = snapshot.client.connected_at();

    loop {
        let mut ends = cx.local.ends(image, &cx.link).await;
        let awaits_fetch = ends.distrust_fetches_before(connected_at);
        if !awaits_fetch || connected_at.elapsed() >= FETCH_WAIT {
            ends.distrust_former_leaders(&snapshot.metadata);
            return ends;
        }
        sleep(FETCH_POLL_INTERVAL).await;
    }
}

/// Whether an active link has nothing left to copy, as after a change of a promoted link's settings.
///
/// Its ACLs, quotas and group settings are then in use here. They follow the source only for the sake of a copy,
/// which may be that of another link.
fn has_only_promoted_topics(cx: &Context, snapshot: &Snapshot) -> bool {
    let image = cx.host.image();
    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);

    let has_had_copies = image.copies(link.id).next().is_some() || !link.deleted_topics.is_empty();
    let is_copying =
        siblings(&image, link).chain([link]).any(|it| image.copies(it.id).any(|(_, copy)| copy.is_read_only()));
    let has_new_topic =
        snapshot.metadata.topics.iter().map(name_of).any(|name| image.topic(name).is_none() && !link.has_deleted(name));

    has_had_copies && !is_copying && !has_new_topic
}

/// A step that fails keeps its former findings. Returns whether it has succeeded.
fn record(comparison: &mut Comparison, kind: Kind, result: Result<Findings, LinkError>) -> bool {
    let is_ok = result.is_ok();

    match result {
        Ok(findings) => *comparison.differences.of(kind) = findings,
        Err(error) => report_failure(comparison, &error),
    }
    is_ok
}

pub(super) fn report_failure(comparison: &mut Comparison, error: &LinkError) {
    let remedy = match error {
        LinkError::Source(cause) if cause.code() == Some(ErrorCode::ClusterAuthorizationFailed) => RIGHTS_REMEDY,
        LinkError::Source(_) | LinkError::Settings(_) => SOURCE_REMEDY,
        LinkError::Unsuitable(_) | LinkError::Local(_) | LinkError::Refused(_) => "The link retries by itself.",
    };
    comparison.differences.of(Kind::Source).problem("", error, remedy);
}
