//! The Analytics v2 API (`aws kinesisanalyticsv2`).

mod applications;
mod code;
mod configuration;
mod describe;
mod descriptive;
mod lifecycle;
mod operations;
mod request;
mod row;
mod snapshots;
mod tags;

use millrace_aws::{Api, Operation};

use self::row::row;
use super::reconcile::Applications;

/// A jar of 50 MiB in Base64, and the rest of the request.
const MAX_UPLOAD_BYTES: usize = 68 << 20;
const DESCRIPTIVE: &str = "Changes only the description.";
const IN_SQL: &str = "Tables are declared in the SQL, and reference tables in the property group `references`.";

const fn declared_in_sql(name: &'static str) -> Operation<Applications> {
    Operation::not_implemented(name).note(IN_SQL)
}

pub static API: Api<Applications> = Api {
    signing_name: request::SERVICE,
    target_prefix: "KinesisAnalytics_20180523",
    operations: &[
        row!("CreateApplication", applications::create, await).max_body(MAX_UPLOAD_BYTES),
        row!("DescribeApplication", applications::describe),
        row!("ListApplications", applications::list),
        row!("UpdateApplication", applications::update, await).max_body(MAX_UPLOAD_BYTES),
        row!("DeleteApplication", applications::delete),
        row!("StartApplication", lifecycle::start),
        row!("StopApplication", lifecycle::stop),
        row!("CreateApplicationSnapshot", snapshots::create),
        row!("DescribeApplicationSnapshot", snapshots::describe),
        row!("ListApplicationSnapshots", snapshots::list),
        row!("DeleteApplicationSnapshot", snapshots::delete),
        row!("DescribeApplicationOperation", operations::describe),
        row!("ListApplicationOperations", operations::list),
        row!("TagResource", tags::add),
        row!("UntagResource", tags::remove),
        row!("ListTagsForResource", tags::list),
        row!("AddApplicationCloudWatchLoggingOption", descriptive::add_logging_option).note(DESCRIPTIVE),
        row!("DeleteApplicationCloudWatchLoggingOption", descriptive::delete_logging_option).note(DESCRIPTIVE),
        row!("AddApplicationVpcConfiguration", descriptive::add_vpc).note(DESCRIPTIVE),
        row!("DeleteApplicationVpcConfiguration", descriptive::delete_vpc).note(DESCRIPTIVE),
        declared_in_sql("AddApplicationInput"),
        declared_in_sql("AddApplicationInputProcessingConfiguration"),
        declared_in_sql("AddApplicationOutput"),
        declared_in_sql("AddApplicationReferenceDataSource"),
        declared_in_sql("DeleteApplicationInputProcessingConfiguration"),
        declared_in_sql("DeleteApplicationOutput"),
        declared_in_sql("DeleteApplicationReferenceDataSource"),
        declared_in_sql("DiscoverInputSchema"),
        Operation::not_implemented("CreateApplicationPresignedUrl"),
        Operation::not_implemented("CreateSnapshot"),
        Operation::not_implemented("DeleteSnapshot"),
        Operation::not_implemented("DescribeApplicationVersion"),
        Operation::not_implemented("DescribeSnapshot"),
        Operation::not_implemented("DescribeSnapshotOperation"),
        Operation::not_implemented("ExportSnapshot"),
        Operation::not_implemented("ImportSnapshot"),
        Operation::not_implemented("ListApplicationVersions"),
        Operation::not_implemented("ListSnapshotOperations"),
        Operation::not_implemented("ListSnapshots"),
        Operation::not_implemented("RollbackApplication"),
        Operation::not_implemented("UpdateApplicationMaintenanceConfiguration"),
    ],
};

#[cfg(test)]
mod tests {
    /// `UPDATE_EXPECT=1` rewrites the table.
    #[test]
    fn the_manual_lists_every_operation() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/sql.md");
        let page = std::fs::read_to_string(file).unwrap();
        let (before, rest) = page.split_once("<!-- operations -->\n").unwrap();
        let after = &rest[rest.find("<!-- end -->").unwrap()..];
        expect_test::expect_file![file]
            .assert_eq(&format!("{before}<!-- operations -->\n{}{after}", super::API.markdown()));
    }
}
