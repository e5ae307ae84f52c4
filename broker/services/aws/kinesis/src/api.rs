//! The table of operations.

use millrace_aws::{Api, Operation, operation};

use crate::operations::{
    consumers, encryption, get, policies, put, scaling, settings, shards, streams, subscribe, tags,
};
use crate::service::Kinesis;

const MONITORING: &str = "Only stores the list. Shard metrics are always exported.";
const ENCRYPTION: &str = "Needs `aws.volumes.encrypted`, and encrypts nothing itself.";
const POLICIES: &str = "The policy is stored, and grants nothing. A Deny is refused.";
const QUEUES: &str = "Read the stream's topic with a Kafka share group.";

pub static API: Api<Kinesis> = Api {
    signing_name: "kinesis",
    target_prefix: "Kinesis_20131202",
    operations: &[
        operation!("AddTagsToStream", tags::add),
        operation!("CreateStream", streams::create)
            .note("The stream is ACTIVE when the call returns. Fails if a Kafka topic has the name."),
        operation!("DecreaseStreamRetentionPeriod", settings::decrease_retention),
        operation!("DeleteStream", streams::delete),
        operation!("DeregisterStreamConsumer", consumers::deregister),
        operation!("DescribeLimits", streams::describe_limits)
            .note("There is no account limit, so it reports 1,000,000."),
        operation!("DescribeStream", streams::describe),
        operation!("DescribeStreamConsumer", consumers::describe),
        operation!("DescribeStreamSummary", streams::describe_summary),
        operation!("DisableEnhancedMonitoring", settings::disable_monitoring).note(MONITORING),
        operation!("EnableEnhancedMonitoring", settings::enable_monitoring).note(MONITORING),
        operation!("GetRecords", get::get_records).consumes(),
        operation!("GetShardIterator", get::get_shard_iterator),
        operation!("IncreaseStreamRetentionPeriod", settings::increase_retention),
        operation!("ListShards", shards::list),
        operation!("ListStreamConsumers", consumers::list),
        operation!("ListStreams", streams::list),
        operation!("ListTagsForResource", tags::list),
        operation!("ListTagsForStream", tags::list),
        operation!("MergeShards", scaling::merge),
        operation!("PutRecord", put::put_record).produces().max_body(put::MAX_BODY_BYTES),
        operation!("PutRecords", put::put_records).produces().max_body(put::MAX_BODY_BYTES),
        operation!("RegisterStreamConsumer", consumers::register),
        operation!("RemoveTagsFromStream", tags::remove),
        operation!("SplitShard", scaling::split),
        operation!("SubscribeToShard", subscribe::subscribe).consumes(),
        operation!("TagResource", tags::add),
        operation!("UntagResource", tags::remove),
        operation!("UpdateMaxRecordSize", settings::update_max_record_size),
        operation!("UpdateShardCount", scaling::update_count),
        operation!("UpdateStreamMode", settings::update_mode),
        operation!("StartStreamEncryption", encryption::start).note(ENCRYPTION),
        operation!("StopStreamEncryption", encryption::stop),
        operation!("DeleteResourcePolicy", policies::delete),
        operation!("GetResourcePolicy", policies::get),
        operation!("PutResourcePolicy", policies::put).note(POLICIES),
        Operation::not_implemented("AcknowledgeDeadLetterQueueRecords").note(QUEUES),
        Operation::not_implemented("AcknowledgeQueueRecords").note(QUEUES),
        Operation::not_implemented("CreateQueue").note(QUEUES),
        Operation::not_implemented("DeleteQueue").note(QUEUES),
        Operation::not_implemented("DescribeQueue").note(QUEUES),
        Operation::not_implemented("ListQueues").note(QUEUES),
        Operation::not_implemented("ReceiveDeadLetterQueueRecords").note(QUEUES),
        Operation::not_implemented("ReceiveQueueRecords").note(QUEUES),
        Operation::not_implemented("RestoreDeadLetterQueueRecords").note(QUEUES),
        Operation::not_implemented("UpdateDeadLetterQueueRecordsVisibility").note(QUEUES),
        Operation::not_implemented("UpdateQueue").note(QUEUES),
        Operation::not_implemented("UpdateQueueRecordsVisibility").note(QUEUES),
        Operation::not_implemented("CreateChannel"),
        Operation::not_implemented("DeleteChannel"),
        Operation::not_implemented("DescribeAccountSettings"),
        Operation::not_implemented("DescribeChannel"),
        Operation::not_implemented("ListChannels"),
        Operation::not_implemented("UpdateAccountSettings"),
        Operation::not_implemented("UpdateChannel"),
        Operation::not_implemented("UpdateStreamRecordDistributionStrategy"),
        Operation::not_implemented("UpdateStreamWarmThroughput"),
    ],
};
