//! The `DestinationDescription` of a destination.

use millrace_aws_model::Secret;
use millrace_aws_model::firehose::{
    DestinationDescription, ElasticsearchDestinationConfiguration, ElasticsearchDestinationDescription,
    ExtendedS3DestinationConfiguration, ExtendedS3DestinationDescription, HttpEndpointDescription,
    HttpEndpointDestinationConfiguration, HttpEndpointDestinationDescription, RedshiftDestinationConfiguration,
    RedshiftDestinationDescription, SplunkDestinationConfiguration, SplunkDestinationDescription,
};

use super::destination::{DESTINATION_ID, Destination, plain_s3};

impl Destination {
    /// It has no secrets other than the queries of URLs and `HECToken`.
    pub fn describe(&self) -> DestinationDescription {
        let mut description =
            DestinationDescription { destination_id: DESTINATION_ID.to_owned(), ..Default::default() };

        match self.without_credentials() {
            Destination::ExtendedS3(members) => {
                description.s3_destination_description = Some(plain_s3(&members));
                description.extended_s3_destination_description = Some(extended_s3(*members));
            }
            Destination::Redshift(members) => {
                description.redshift_destination_description = Some(redshift(*members));
            }
            Destination::Elasticsearch(members) => {
                description.elasticsearch_destination_description = Some(elasticsearch(*members));
            }
            Destination::Amazonopensearchservice(members) => {
                description.amazonopensearchservice_destination_description = Some(elasticsearch(*members));
            }
            Destination::Splunk(members) => {
                let hec_token = if let Destination::Splunk(own) = self { own.hec_token.clone() } else { None };
                description.splunk_destination_description = Some(splunk(*members, hec_token));
            }
            Destination::HttpEndpoint(members) => {
                description.http_endpoint_destination_description = Some(http_endpoint(*members));
            }
        }
        description
    }
}

fn extended_s3(members: ExtendedS3DestinationConfiguration) -> ExtendedS3DestinationDescription {
    ExtendedS3DestinationDescription {
        role_arn: members.role_arn,
        bucket_arn: members.bucket_arn,
        prefix: members.prefix,
        error_output_prefix: members.error_output_prefix,
        buffering_hints: members.buffering_hints,
        compression_format: members.compression_format,
        encryption_configuration: members.encryption_configuration,
        cloud_watch_logging_options: members.cloud_watch_logging_options,
        processing_configuration: members.processing_configuration,
        s3_backup_mode: Some(members.s3_backup_mode),
        s3_backup_description: members.s3_backup_configuration,
        data_format_conversion_configuration: members.data_format_conversion_configuration,
        dynamic_partitioning_configuration: members.dynamic_partitioning_configuration,
        file_extension: members.file_extension,
        custom_time_zone: members.custom_time_zone,
    }
}

fn redshift(members: RedshiftDestinationConfiguration) -> RedshiftDestinationDescription {
    RedshiftDestinationDescription {
        role_arn: members.role_arn,
        cluster_jdbcurl: members.cluster_jdbcurl,
        copy_command: members.copy_command,
        username: members.username,
        retry_options: members.retry_options,
        s3_destination_description: members.s3_configuration,
        processing_configuration: members.processing_configuration,
        s3_backup_mode: Some(members.s3_backup_mode),
        s3_backup_description: members.s3_backup_configuration,
        cloud_watch_logging_options: members.cloud_watch_logging_options,
        secrets_manager_configuration: members.secrets_manager_configuration,
    }
}

fn elasticsearch(members: ElasticsearchDestinationConfiguration) -> ElasticsearchDestinationDescription {
    ElasticsearchDestinationDescription {
        role_arn: Some(members.role_arn),
        domain_arn: members.domain_arn,
        cluster_endpoint: members.cluster_endpoint,
        index_name: Some(members.index_name),
        type_name: members.type_name,
        index_rotation_period: members.index_rotation_period,
        buffering_hints: members.buffering_hints,
        retry_options: members.retry_options,
        s3_backup_mode: Some(members.s3_backup_mode),
        s3_destination_description: Some(members.s3_configuration),
        processing_configuration: members.processing_configuration,
        cloud_watch_logging_options: members.cloud_watch_logging_options,
        document_id_options: members.document_id_options,
    }
}

fn splunk(members: SplunkDestinationConfiguration, hec_token: Option<Secret>) -> SplunkDestinationDescription {
    SplunkDestinationDescription {
        hec_endpoint: Some(members.hec_endpoint),
        hec_token,
        hec_endpoint_type: Some(members.hec_endpoint_type),
        hec_acknowledgment_timeout_in_seconds: members.hec_acknowledgment_timeout_in_seconds,
        retry_options: members.retry_options,
        s3_backup_mode: Some(members.s3_backup_mode),
        s3_destination_description: Some(members.s3_configuration),
        processing_configuration: members.processing_configuration,
        cloud_watch_logging_options: members.cloud_watch_logging_options,
        buffering_hints: members.buffering_hints,
        secrets_manager_configuration: members.secrets_manager_configuration,
    }
}

fn http_endpoint(members: HttpEndpointDestinationConfiguration) -> HttpEndpointDestinationDescription {
    HttpEndpointDestinationDescription {
        endpoint_configuration: Some(HttpEndpointDescription {
            url: Some(members.endpoint_configuration.url),
            name: members.endpoint_configuration.name,
        }),
        buffering_hints: members.buffering_hints,
        cloud_watch_logging_options: members.cloud_watch_logging_options,
        request_configuration: members.request_configuration,
        processing_configuration: members.processing_configuration,
        role_arn: members.role_arn,
        retry_options: members.retry_options,
        s3_backup_mode: Some(members.s3_backup_mode),
        s3_destination_description: Some(members.s3_configuration),
        secrets_manager_configuration: members.secrets_manager_configuration,
    }
}
