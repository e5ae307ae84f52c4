//! The operations of DynamoDB.

use millrace_aws::{Api, Operation, operation};

use crate::operations::{reads, settings, tables, writes};
use crate::service::DynamoDb;

/// 4 MiB of items in base64, and the JSON around it.
const MAX_TRANSACTION_BODY_BYTES: usize = 6 << 20;
const NOT_FOR_LEASES: &str = "The KCL does not use it";

pub static API: Api<DynamoDb> = Api {
    signing_name: "dynamodb",
    target_prefix: "DynamoDB_20120810",
    operations: &[
        operation!("CreateTable", tables::create).note("The table and its index are ACTIVE when the call returns"),
        operation!("DeleteItem", writes::delete).routine(),
        operation!("DeleteTable", tables::delete),
        operation!("DescribeContinuousBackups", settings::describe_backups),
        operation!("DescribeTable", tables::describe),
        operation!("DescribeTimeToLive", settings::describe_time_to_live),
        operation!("GetItem", reads::get),
        operation!("ListTables", tables::list),
        operation!("ListTagsOfResource", settings::list_tags),
        operation!("PutItem", writes::put).routine(),
        operation!("Query", reads::query),
        operation!("Scan", reads::scan),
        operation!("TagResource", settings::tag),
        operation!("TransactWriteItems", writes::transact).routine().max_body(MAX_TRANSACTION_BODY_BYTES),
        operation!("UntagResource", settings::untag),
        operation!("UpdateContinuousBackups", settings::update_backups)
            .note("Only stores the setting. `millrace backup` includes the tables"),
        operation!("UpdateItem", writes::update).routine(),
        operation!("UpdateTable", tables::update).note("The table and its index are ACTIVE when the call returns"),
        Operation::not_implemented("BatchGetItem").note(NOT_FOR_LEASES),
        Operation::not_implemented("BatchWriteItem").note(NOT_FOR_LEASES),
        Operation::not_implemented("ExecuteStatement").note(NOT_FOR_LEASES),
        Operation::not_implemented("RestoreTableToPointInTime").note(NOT_FOR_LEASES),
        Operation::not_implemented("TransactGetItems").note(NOT_FOR_LEASES),
        Operation::not_implemented("UpdateTimeToLive").note(NOT_FOR_LEASES),
    ],
};
