//! Exports a cluster's specification as values for the Helm chart.

use serde::Serialize;

use super::properties;
use super::record::Cluster;
use super::spec::GIB;
use crate::error::Result;
use crate::settings::Settings;

#[derive(Serialize)]
pub struct Values {
    config: Settings,
    controllers: Controllers,
    brokers: Brokers,
}

#[derive(Serialize)]
struct Controllers {
    replicas: usize,
}

#[derive(Serialize)]
struct Brokers {
    replicas: usize,
    config: Settings,
    storage: Storage,
    resources: Resources,
}

#[derive(Serialize)]
struct Storage {
    size: String,
}

#[derive(Serialize)]
struct Resources {
    requests: Memory,
    limits: Memory,
}

#[derive(Clone, Serialize)]
struct Memory {
    memory: String,
}

/// `configuration` holds the properties of the cluster's configuration revision.
pub fn values(cluster: &Cluster, configuration: &str) -> Result<Values> {
    let spec = &cluster.spec;
    let mut settings = properties::portable(cluster, spec)?;
    // The chart authenticates all clients, and allows only what an ACL grants.
    settings.0.remove("allow.everyone.if.no.acl.found");

    // The chart's controllers have their own, smaller limit.
    let memory_limit = settings.0.remove_entry("memory.limit");
    settings.0.extend(Settings::parse(configuration.as_bytes())?.0);

    let memory = Memory { memory: format!("{}Gi", spec.instance_bytes()? / GIB) };
    Ok(Values {
        config: settings,
        controllers: Controllers { replicas: cluster.controllers().count() },
        brokers: Brokers {
            replicas: spec.number_of_broker_nodes,
            config: Settings(memory_limit.into_iter().collect()),
            storage: Storage { size: format!("{}Gi", spec.volume_gib()) },
            resources: Resources { requests: memory.clone(), limits: memory },
        },
    })
}
