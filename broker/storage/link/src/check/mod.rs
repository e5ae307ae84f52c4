//! Inspects a source before a link is created: what would not be copied, how large it is, and how long it would take.

mod cluster;
mod size;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_metadata::features::{self, LINKS};
use millrace_wire::extensions::{CheckLinkRequest, CheckLinkResponse};

use crate::alter::merge;
use crate::error::LinkError;
use crate::findings::{Findings, summarize};
use crate::host::LinkHost;
use crate::settings::LinkSettings;
use crate::source;
use crate::source::connection::SourceConnection;
use crate::source::hidden::Hidden;
use crate::source::snapshot::Snapshot;
use crate::topic_plan::{NO_TOPIC_REMEDY, TopicPlanner};

/// Each user and each ACL that is left out has its own.
const MAX_FINDINGS: usize = 20_000;

pub(crate) async fn run(host: &Arc<dyn LinkHost>, request: CheckLinkRequest) -> Result<CheckLinkResponse, LinkError> {
    let mut values = BTreeMap::new();
    merge(&mut values, request.settings);
    let settings = LinkSettings::parse(&values)?;

    let client = SourceConnection::from_wire(request.connection)?.open().await?;
    let image = host.image();
    let snapshot = Snapshot::take(client.clone(), client.metadata(None).await?, &image, &settings, None).await?;
    let metadata = &snapshot.metadata;

    let mut findings = Findings::default();
    if let Err(error) = features::require(&image, LINKS, "Links") {
        findings.problem("", error.message, "Upgrade every node first.");
    }
    if source::cluster_id(metadata) == &*image.cluster_id {
        let remedy =
            "Name the brokers of another cluster in --source, or start this one empty with another cluster id.";
        findings.problem("", "the source has this cluster's id", remedy);
    }
    if metadata.topics.is_empty() {
        findings.warning("", "the link would copy no topic", NO_TOPIC_REMEDY);
    }
    Hidden::find(&snapshot, &settings).await?.report(&mut findings);

    let size = size::measure(&snapshot, &mut findings).await?;
    let estimate_ms = size.estimate_ms(settings.bytes_per_second, image.live_brokers().count());

    let planner = TopicPlanner { image: &image, host: &host.settings(), link: &settings };
    let replicas = topics::check(&planner, metadata, &snapshot.configs, estimate_ms, &mut findings);
    size::check_space(host, &size, &replicas, &mut findings).await;
    let groups = cluster::check(&**host, &snapshot, &planner, &mut findings).await;

    Ok(CheckLinkResponse {
        source_cluster_id: source::cluster_id(metadata).to_owned(),
        brokers: wire_count(metadata.brokers.len()),
        topics: wire_count(metadata.topics.len()),
        partitions: wire_count(metadata.topics.iter().map(|topic| topic.partitions.len()).sum()),
        groups: wire_count(groups),
        bytes: size.total().unwrap_or(-1),
        estimate_ms: estimate_ms.unwrap_or(-1),
        findings: summarize(&findings.0, MAX_FINDINGS),
        ..Default::default()
    })
}

fn wire_count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
