//! A VPC connection. It is only descriptive: its clients use the cluster's own listeners.

use serde::{Deserialize, Serialize};

use crate::resource::{Meta, resource};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct VpcConnection {
    pub meta: Meta,
    pub cluster_arn: String,
    pub authentication: String,
    pub vpc_id: String,
    pub subnets: Vec<String>,
    pub security_groups: Vec<String>,
}

resource!(VpcConnection);
