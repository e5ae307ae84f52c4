//! The settings that the source's groups override, without those that have come from this cluster.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::config::ConfigMap;
use millrace_metadata::{Image, ResourceKind};
use millrace_wire::messages::{ConsumerGroupHeartbeatRequest, ListConfigResourcesRequest};

use super::configs;
use super::snapshot::Snapshot;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::origins::{Origins, setting_item};
use crate::settings::LinkSettings;

/// Reads those of `groups`, and of the groups that have only settings so far. Lacks a group that cannot be read.
pub(crate) async fn read(
    snapshot: &Snapshot,
    image: &Image,
    settings: &LinkSettings,
    mut groups: BTreeSet<String>,
    findings: &mut Findings,
) -> Result<(BTreeMap<String, ConfigMap>, Origins), LinkError> {
    let connection = snapshot.client.any_broker().await?;
    // Kafka 4.0 has added both. An earlier broker would log an error for each request.
    let has_settings = connection.version::<ConsumerGroupHeartbeatRequest>().is_ok_and(|version| version >= 1);
    if !has_settings || !settings.follows_offsets {
        return Ok(Default::default());
    }

    let mut all = BTreeMap::new();
    if connection.version::<ListConfigResourcesRequest>().is_ok_and(|version| version >= 1) {
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![ResourceKind::Group.code()]);
        let response = connection.send(&request).await?;

        // It needs DescribeConfigs on the cluster.
        if response.error_code == 0 {
            let listed: BTreeSet<String> =
                response.config_resources.iter().map(|it| it.resource_name.to_string()).collect();
            let others = groups.difference(&listed).filter(|group| settings.selects_group(group));
            all.extend(others.map(|group| (group.clone(), ConfigMap::new())));
            groups = listed;
        }
    }

    let names: Vec<&str> =
        groups.iter().map(String::as_str).filter(|it| !it.is_empty() && settings.selects_group(it)).collect();
    let (described, origins) = configs::describe(&snapshot.client, ResourceKind::Group, &names).await?;
    for (group, config) in described {
        match config {
            Ok(mut config) => {
                config.0.retain(|key, source| {
                    source.is_override
                        && settings.copies_config(key)
                        && !origins.is_from(image, &setting_item(&group, key))
                });
                all.insert(group, config.0.into_iter().map(|(key, source)| (key, source.value)).collect());
            }
            Err(code) => {
                let what = format!("the source does not describe the group's settings ({})", code.name());
                findings.warning(&group, what, "Allow the link's user DescribeConfigs on the group.");
            }
        }
    }
    Ok((all, origins))
}
