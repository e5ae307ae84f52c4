//! The operations of Firehose.

mod create;
mod describe;
mod encryption;
mod lookup;
mod put;
mod tags;
mod update;

use millrace_aws::{Api, operation};

use crate::service::Firehose;

/// 4 MiB of data in base64, and the JSON around it. Some encoders escape every slash.
const MAX_PUT_BODY_BYTES: usize = 12 * 1024 * 1024;

pub static API: Api<Firehose> = Api {
    signing_name: "firehose",
    target_prefix: "Firehose_20150804",
    operations: &[
        operation!("CreateDeliveryStream", create::create)
            .note("No database source. No Iceberg, Snowflake or OpenSearch Serverless destination"),
        operation!("DeleteDeliveryStream", update::delete),
        operation!("DescribeDeliveryStream", describe::describe)
            .note("`FailureDescription` has the last delivery error"),
        operation!("ListDeliveryStreams", describe::list),
        operation!("ListTagsForDeliveryStream", tags::list),
        operation!("PutRecord", put::record).produces().max_body(MAX_PUT_BODY_BYTES),
        operation!("PutRecordBatch", put::batch).produces().max_body(MAX_PUT_BODY_BYTES),
        operation!("StartDeliveryStreamEncryption", encryption::start)
            .note("Needs `aws.volumes.encrypted`, and encrypts nothing itself"),
        operation!("StopDeliveryStreamEncryption", encryption::stop),
        operation!("TagDeliveryStream", tags::add),
        operation!("UntagDeliveryStream", tags::remove),
        operation!("UpdateDestination", update::destination),
    ],
};
