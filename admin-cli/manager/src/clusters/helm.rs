//! Exports a cluster's specification as values for the Helm chart.

use serde_json::{Value, json};

use super::properties;
use super::record::Cluster;
use super::spec::GIB;
use crate::error::Result;
use crate::settings::Settings;

/// `configuration` holds the properties of the cluster's configuration revision.
pub fn values(cluster: &Cluster, configuration: &str) -> Result<Value> {
    let spec = &cluster.spec;
    let mut settings = properties::portable(cluster, spec)?;
    // The chart authenticates all clients, and allows only what an ACL grants.
    settings.0.remove("allow.everyone.if.no.acl.found");

    // The chart's controllers have their own, smaller limit.
    let memory_limit = settings.0.remove("memory.limit");
    settings.0.extend(Settings::parse(configuration.as_bytes())?.0);

    let memory = json!({"memory": format!("{}Gi", spec.instance_bytes()? / GIB)});
    Ok(json!({
        "config": settings,
        "controllers": {"replicas": cluster.controllers().len()},
        "brokers": {
            "replicas": spec.number_of_broker_nodes,
            "config": {"memory.limit": memory_limit},
            "storage": {"size": format!("{}Gi", spec.volume_gib())},
            "resources": {"requests": memory, "limits": memory},
        },
    }))
}
