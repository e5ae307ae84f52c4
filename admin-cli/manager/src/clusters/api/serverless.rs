//! A serverless cluster is a provisioned one of a fixed size, with IAM authentication.

use millrace_aws_model::msk;

use crate::clusters::record::Vpc;
use crate::clusters::spec::{Authentication, KAFKA_VERSION, NodeGroup, Sasl, Spec, Switch};
use crate::error::{Result, ensure};

const RACKS: [&str; 3] = ["a", "b", "c"];
const INSTANCE_TYPE: &str = "kafka.m5.large";

pub fn read(input: msk::ServerlessRequest) -> Result<(Spec, Vec<Vpc>)> {
    let iam = input.client_authentication.and_then(|authentication| authentication.sasl?.iam);
    ensure!(iam.is_none_or(|iam| iam.enabled), "a serverless cluster always uses IAM authentication");
    ensure!(!input.vpc_configs.is_empty(), "a serverless cluster needs an entry in VpcConfigs");

    let sasl = Sasl { iam: Some(Switch { enabled: true }), scram: None };
    let spec = Spec {
        broker_node_group_info: NodeGroup {
            client_subnets: RACKS.map(str::to_owned).into(),
            instance_type: INSTANCE_TYPE.into(),
            ..NodeGroup::default()
        },
        kafka_version: KAFKA_VERSION.into(),
        number_of_broker_nodes: RACKS.len(),
        client_authentication: Authentication { sasl: Some(sasl), ..Authentication::default() },
        ..Spec::default()
    };

    let vpc = |vpc: msk::VpcConfig| Vpc { subnets: vpc.subnet_ids, security_groups: vpc.security_group_ids };
    Ok((spec, input.vpc_configs.into_iter().map(vpc).collect()))
}

pub fn view(vpcs: &[Vpc]) -> msk::ServerlessRequest {
    let vpc =
        |vpc: &Vpc| msk::VpcConfig { subnet_ids: vpc.subnets.clone(), security_group_ids: vpc.security_groups.clone() };
    let sasl = msk::ServerlessSasl { iam: Some(msk::Switch { enabled: true }) };

    msk::ServerlessRequest {
        vpc_configs: vpcs.iter().map(vpc).collect(),
        client_authentication: Some(msk::ServerlessClientAuthentication { sasl: Some(sasl) }),
    }
}
