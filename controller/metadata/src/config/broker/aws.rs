//! Settings of the AWS APIs.

use super::{def, shared};
use crate::config::def::Kind::{Bool, Int, List, Long, String};
use crate::config::def::{Check, ConfigDef};

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    def("aws.account.id", String, "", Check::Any,
        "The 12-digit account in ARNs. Defaults to that of the access key file's ClusterArn, or else to zeros.").null(),
    def("aws.firehose.allowed.destinations", List, "", Check::Distinct(true),
        "Hosts that delivery streams may connect to, as host, *.domain or *, each with an optional :port. Empty allows none."),
    shared("aws.firehose.memory.bytes", Long, "134217728", Check::AtLeast(16_777_216),
        "Memory in bytes for the buffers of all delivery streams on this broker."),
    def("aws.glue.endpoint", String, "", Check::Any,
        "URL of the Glue API that supplies the schemas for Firehose's conversion to Parquet.").null(),
    shared("aws.kinesis.rate.limits.enable", Bool, "false", Check::Any,
        "Applies AWS's rates to each shard: 1 MiB and 1,000 records per second in, 2 MiB and 5 reads per second out.").cluster_wide(),
    def("aws.lambda.endpoint", String, "", Check::Any,
        "URL of the Lambda Invoke API, for event source mappings and for Firehose's transformations.").null(),
    def("aws.lambda.max.concurrency", Int, "1000", Check::AtLeast(1),
        "Invocations of one function that this broker has in flight. AWS's runtime interface emulator needs 1."),
    shared("aws.lambda.memory.bytes", Long, "134217728", Check::AtLeast(16_777_216),
        "Memory in bytes for the batches and window states of all event source mappings on this broker."),
    shared("aws.listeners", List, "", Check::Distinct(true),
        "Addresses, as host:port, that serve Kinesis and the other AWS APIs; empty disables them.").high(),
    def("aws.opensearch.endpoint", String, "", Check::Any,
        "URL of the OpenSearch cluster for delivery streams that name a DomainARN.").null(),
    def("aws.region", String, "", Check::Any,
        "The region in ARNs. Defaults to that of the access key file's ClusterArn, or else to the region of each request.").null(),
    shared("aws.remote.storage.enable", Bool, "false", Check::Any,
        "Creates the topics of new Kinesis streams and video streams with remote.storage.enable=true.").cluster_wide(),
    shared("aws.replication.factor", Int, "3", Check::AtLeast(1),
        "Replicas of a new stream's topic. A cluster with fewer brokers uses all of them."),
    def("aws.s3.directory", String, "", Check::Any,
        "Directory whose folders serve as S3 buckets if aws.s3.endpoint is not set.").null(),
    def("aws.s3.endpoint", String, "", Check::Any,
        "URL of the S3 server that delivery streams write to. The keys come from the AWS_* variables.").null(),
    def("aws.s3.instance.credentials", Bool, "false", Check::Any,
        "Takes the keys for S3 and the other AWS endpoints from the EC2 instance or the container if the AWS_* variables have none."),
    def("aws.video.endpoint", String, "", Check::Any,
        "URL that GetDataEndpoint and HLS session URLs return. Defaults to the address that each request was sent to.").null(),
    def("aws.video.ffmpeg.path", String, "ffmpeg", Check::Any,
        "The ffmpeg program that decodes frames for GetImages."),
    def("aws.video.keys.location", String, "", Check::Any,
        "File with the master keys that encrypt the data keys of video streams. Without it, data keys are stored in plain text.").null(),
    def("aws.volumes.encrypted", Bool, "false", Check::Any,
        "Declares that this node's volumes are encrypted, so that the AWS APIs accept and describe KMS options. Encrypts nothing."),
];
