//! Converts between MSK's structures and the stored specification.

use millrace_aws_model::msk;

use crate::clusters::spec::{
    Authentication, ClientBroker, ConfigurationInfo, Encryption, InTransit, NodeGroup, Sasl, Spec, Storage, Switch,
    Tls, Volume,
};

impl From<msk::CreateClusterRequest> for Spec {
    fn from(input: msk::CreateClusterRequest) -> Self {
        Self {
            broker_node_group_info: input.broker_node_group_info.into(),
            kafka_version: input.kafka_version,
            number_of_broker_nodes: input.number_of_broker_nodes,
            client_authentication: input.client_authentication.unwrap_or_default().into(),
            configuration_info: input.configuration_info.map(Into::into),
            encryption_info: input.encryption_info.into(),
            enhanced_monitoring: input.enhanced_monitoring,
            open_monitoring: input.open_monitoring,
            logging_info: input.logging_info,
            rebalancing: input.rebalancing,
            storage_mode: input.storage_mode,
            image: None,
        }
    }
}

impl From<msk::ProvisionedRequest> for Spec {
    fn from(input: msk::ProvisionedRequest) -> Self {
        Self {
            broker_node_group_info: input.broker_node_group_info.into(),
            kafka_version: input.kafka_version,
            number_of_broker_nodes: input.number_of_broker_nodes,
            client_authentication: input.client_authentication.unwrap_or_default().into(),
            configuration_info: input.configuration_info.map(Into::into),
            encryption_info: input.encryption_info.into(),
            enhanced_monitoring: input.enhanced_monitoring,
            open_monitoring: input.open_monitoring,
            logging_info: input.logging_info,
            rebalancing: input.rebalancing,
            storage_mode: input.storage_mode,
            image: None,
        }
    }
}

impl From<msk::BrokerNodeGroupInfo> for NodeGroup {
    fn from(group: msk::BrokerNodeGroupInfo) -> Self {
        Self {
            broker_az_distribution: group.broker_az_distribution,
            client_subnets: group.client_subnets,
            instance_type: group.instance_type,
            security_groups: group.security_groups,
            storage_info: group.storage_info.into(),
            connectivity_info: group.connectivity_info,
            zone_ids: group.zone_ids,
        }
    }
}

impl From<NodeGroup> for msk::BrokerNodeGroupInfo {
    fn from(group: NodeGroup) -> Self {
        Self {
            broker_az_distribution: group.broker_az_distribution.or_else(|| Some("DEFAULT".into())),
            client_subnets: group.client_subnets,
            instance_type: group.instance_type,
            security_groups: group.security_groups,
            storage_info: group.storage_info.into(),
            connectivity_info: group.connectivity_info,
            zone_ids: group.zone_ids,
        }
    }
}

impl From<msk::ClientAuthentication> for Authentication {
    fn from(auth: msk::ClientAuthentication) -> Self {
        Self {
            sasl: auth.sasl.map(Into::into),
            tls: auth.tls.map(Into::into),
            unauthenticated: auth.unauthenticated.map(Into::into),
        }
    }
}

/// As in MSK, a description lacks it unless a request has set any part.
impl From<Authentication> for Option<msk::ClientAuthentication> {
    fn from(auth: Authentication) -> Self {
        (auth != Authentication::default()).then(|| msk::ClientAuthentication {
            sasl: auth.sasl.map(Into::into),
            tls: auth.tls.map(Into::into),
            unauthenticated: auth.unauthenticated.map(Into::into),
        })
    }
}

impl From<msk::Sasl> for Sasl {
    fn from(sasl: msk::Sasl) -> Self {
        Self { scram: sasl.scram.map(Into::into), iam: sasl.iam.map(Into::into) }
    }
}

impl From<Sasl> for msk::Sasl {
    fn from(sasl: Sasl) -> Self {
        Self { scram: sasl.scram.map(Into::into), iam: sasl.iam.map(Into::into) }
    }
}

impl From<msk::Tls> for Tls {
    fn from(tls: msk::Tls) -> Self {
        Self { certificate_authority_arn_list: tls.certificate_authority_arn_list, enabled: tls.enabled }
    }
}

impl From<Tls> for msk::Tls {
    fn from(tls: Tls) -> Self {
        Self { certificate_authority_arn_list: tls.certificate_authority_arn_list, enabled: tls.enabled }
    }
}

impl From<msk::Switch> for Switch {
    fn from(switch: msk::Switch) -> Self {
        Self { enabled: switch.enabled }
    }
}

impl From<Switch> for msk::Switch {
    fn from(switch: Switch) -> Self {
        Self { enabled: switch.enabled }
    }
}

impl From<msk::ConfigurationInfo> for ConfigurationInfo {
    fn from(info: msk::ConfigurationInfo) -> Self {
        Self { arn: info.arn, revision: info.revision }
    }
}

impl From<ConfigurationInfo> for msk::ConfigurationInfo {
    fn from(info: ConfigurationInfo) -> Self {
        Self { arn: info.arn, revision: info.revision }
    }
}

impl From<msk::StorageInfo> for Storage {
    fn from(storage: msk::StorageInfo) -> Self {
        let msk::EbsStorageInfo { provisioned_throughput, volume_size } = storage.ebs_storage_info;
        Self { ebs_storage_info: Volume { provisioned_throughput, volume_size } }
    }
}

impl From<Storage> for msk::StorageInfo {
    fn from(storage: Storage) -> Self {
        let Volume { provisioned_throughput, volume_size } = storage.ebs_storage_info;
        Self { ebs_storage_info: msk::EbsStorageInfo { provisioned_throughput, volume_size } }
    }
}

impl From<msk::EncryptionInfo> for Encryption {
    fn from(encryption: msk::EncryptionInfo) -> Self {
        let transit = encryption.encryption_in_transit;
        let client_broker = transit.client_broker.map(|mode| match mode {
            msk::ClientBroker::Tls => ClientBroker::Tls,
            msk::ClientBroker::TlsPlaintext => ClientBroker::TlsPlaintext,
            msk::ClientBroker::Plaintext => ClientBroker::Plaintext,
        });

        Self {
            encryption_at_rest: encryption.encryption_at_rest,
            encryption_in_transit: InTransit { client_broker, in_cluster: transit.in_cluster },
        }
    }
}

impl From<Encryption> for msk::EncryptionInfo {
    fn from(encryption: Encryption) -> Self {
        let transit = encryption.encryption_in_transit;
        let client_broker = transit.client_broker.map(|mode| match mode {
            ClientBroker::Tls => msk::ClientBroker::Tls,
            ClientBroker::TlsPlaintext => msk::ClientBroker::TlsPlaintext,
            ClientBroker::Plaintext => msk::ClientBroker::Plaintext,
        });

        Self {
            encryption_at_rest: encryption.encryption_at_rest,
            encryption_in_transit: msk::EncryptionInTransit { client_broker, in_cluster: transit.in_cluster },
        }
    }
}
