//! Inspects a source before a link is created: what would not be copied, how large it is, and how long it would take.

mod cluster;
mod size;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_client::name_of;
use millrace_metadata::features::{self, LINKS};
use millrace_wire::extensions::{CheckLinkRequest, CheckLinkResponse};

use crate::alter::merge;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::host::LinkHost;
use crate::settings::LinkSettings;
use crate::source::connection::SourceConnection;
use crate::source::{self, configs};
use crate::topic_plan::{NO_TOPIC_REMEDY, TopicPlanner};

pub(crate) async fn run(host: &Arc<dyn LinkHost>, request: CheckLinkRequest) -> Result<CheckLinkResponse, LinkError> {
    let mut values = BTreeMap::new();
    merge(&mut values, request.settings);
    let settings = LinkSettings::parse(&values)?;

    let client = SourceConnection::from_wire(request.connection)?.open().await?;
    let mut metadata = client.metadata(None).await?;
    metadata.topics.retain(|it| it.error_code == 0 && !it.is_internal && settings.selects_topic(name_of(it)));
    metadata.topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));

    let image = host.image();
    let mut findings = Findings::default();
    if let Err(error) = features::require(&image, LINKS, "Links") {
        findings.problem("", error.message, "Upgrade every node first.");
    }
    if source::cluster_id(&metadata) == &*image.cluster_id {
        findings.problem("", "the source has this cluster's id", "Name the brokers of another cluster in --source.");
    }
    if metadata.topics.is_empty() {
        findings.warning("", "the link would copy no topic", NO_TOPIC_REMEDY);
    }

    let names: Vec<&str> = metadata.topics.iter().map(name_of).collect();
    let configs = configs::describe(&client, &names).await?;
    let size = size::measure(&client, &metadata, &mut findings).await?;
    let estimate_ms = size.estimate_ms(settings.bytes_per_second, image.live_brokers().count());

    let planner = TopicPlanner { image: &image, host: &host.settings(), link: &settings };
    let replicas = topics::check(&planner, &metadata, &configs, estimate_ms, &mut findings);
    size::check_space(host, &size, &replicas, &mut findings).await;
    let groups = cluster::check(&client, &metadata, &planner, &mut findings).await;

    Ok(CheckLinkResponse {
        source_cluster_id: source::cluster_id(&metadata).to_owned(),
        brokers: wire_count(metadata.brokers.len()),
        topics: wire_count(metadata.topics.len()),
        partitions: wire_count(metadata.topics.iter().map(|topic| topic.partitions.len()).sum()),
        groups: wire_count(groups),
        bytes: size.total().unwrap_or(-1),
        estimate_ms: estimate_ms.unwrap_or(-1),
        findings: findings.to_wire(),
        ..Default::default()
    })
}

fn wire_count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
