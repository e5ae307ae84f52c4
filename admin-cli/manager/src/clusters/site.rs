//! Where a cluster runs on Kubernetes. It is chosen at the creation, and never changes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::kubernetes::Kubernetes;
use crate::kubernetes::objects::instance_name;
use crate::resource::Meta;

pub const CONTROLLER_PORT: u16 = 9090;
pub const INTERNAL_PORT: u16 = 9093;
/// MSK's ports, by listener.
pub const CLIENT_PORTS: [u16; 4] = [9092, 9094, 9096, 9098];
pub const HTTP_PORT: u16 = 11001;
pub const AWS_PORT: u16 = 4566;
/// The subnet of a dedicated controller.
pub const NO_SUBNET: &str = "";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    /// The name of its headless Service, which begins the names of its other objects.
    pub name: String,
    /// By subnet. A subnet without one may use any zone.
    pub zones: BTreeMap<String, String>,
    pub storage_class: Option<String>,
}

impl Site {
    pub fn new(kubernetes: &Kubernetes, meta: &Meta, subnets: &[String]) -> Result<Site> {
        let config = &kubernetes.config;
        let mut zones = config.zones_of(subnets)?;

        // With it in a third zone, the quorum survives the loss of either other one.
        if let Some(zone) = config.unused_zone(&zones).filter(|_| subnets.len() > 1) {
            zones.insert(NO_SUBNET.to_owned(), zone);
        }
        Ok(Site { name: instance_name(&meta.name, meta.id()), zones, storage_class: config.storage_class.clone() })
    }

    /// The name of a node's StatefulSet, claim and Secret.
    pub fn program(&self, node: i32) -> String {
        format!("{}-{node}", self.name)
    }

    pub fn aws_service(&self) -> String {
        format!("{}-aws", self.name)
    }
}
