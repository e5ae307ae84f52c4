//! Converts between MSK Connect's structures and the stored specification.

use millrace_aws_model::connect;

use crate::connectors::spec::{
    ApacheKafkaCluster, CustomPlugin, KafkaCluster, PluginReference, WorkerConfigurationReference,
};
use crate::error::{Error, Result};
use crate::source::Source;

impl From<connect::KafkaCluster> for KafkaCluster {
    fn from(cluster: connect::KafkaCluster) -> Self {
        let connect::ApacheKafkaCluster { bootstrap_servers, vpc } = cluster.apache_kafka_cluster;
        Self { apache_kafka_cluster: ApacheKafkaCluster { bootstrap_servers, vpc } }
    }
}

impl From<KafkaCluster> for connect::KafkaCluster {
    fn from(cluster: KafkaCluster) -> Self {
        let ApacheKafkaCluster { bootstrap_servers, vpc } = cluster.apache_kafka_cluster;
        Self { apache_kafka_cluster: connect::ApacheKafkaCluster { bootstrap_servers, vpc } }
    }
}

impl From<connect::Plugin> for PluginReference {
    fn from(plugin: connect::Plugin) -> Self {
        let connect::CustomPlugin { custom_plugin_arn, revision } = plugin.custom_plugin;
        Self { custom_plugin: CustomPlugin { custom_plugin_arn, revision } }
    }
}

impl From<PluginReference> for connect::Plugin {
    fn from(plugin: PluginReference) -> Self {
        let CustomPlugin { custom_plugin_arn, revision } = plugin.custom_plugin;
        Self { custom_plugin: connect::CustomPlugin { custom_plugin_arn, revision } }
    }
}

impl From<connect::WorkerConfiguration> for WorkerConfigurationReference {
    fn from(reference: connect::WorkerConfiguration) -> Self {
        Self { worker_configuration_arn: reference.worker_configuration_arn, revision: reference.revision }
    }
}

impl From<WorkerConfigurationReference> for connect::WorkerConfiguration {
    fn from(reference: WorkerConfigurationReference) -> Self {
        Self { worker_configuration_arn: reference.worker_configuration_arn, revision: reference.revision }
    }
}

impl TryFrom<connect::MillracePlugin> for Source {
    type Error = Error;

    fn try_from(plugin: connect::MillracePlugin) -> Result<Self> {
        match (plugin.file, plugin.s3) {
            (Some(path), None) => Ok(Source::File(path.into())),
            (None, Some(connect::MillraceObject { bucket, key, version })) => Ok(Source::S3 { bucket, key, version }),
            _ => Err(Error::Invalid("each of millracePlugins needs either File or S3".into())),
        }
    }
}

impl From<Source> for connect::MillracePlugin {
    fn from(source: Source) -> Self {
        match source {
            Source::File(path) => Self { file: Some(path.display().to_string()), s3: None },
            Source::S3 { bucket, key, version } => {
                Self { file: None, s3: Some(connect::MillraceObject { bucket, key, version }) }
            }
        }
    }
}
