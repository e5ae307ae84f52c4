//! The operations of Lambda.

mod create;
mod describe;
mod lookup;
mod settings;
mod source;
mod tags;
mod update;

use millrace_aws::{Api, Operation, operation};

use crate::service::Lambda;

const NO_FUNCTIONS: &str = "Functions run at `aws.lambda.endpoint`";

pub static API: Api<Lambda> = Api {
    signing_name: "lambda",
    target_prefix: "",
    operations: &[
        operation!("CreateEventSourceMapping", create::create)
            .route("POST /2015-03-31/event-source-mappings")
            .note("The mapping is Enabled when the call returns"),
        operation!("DeleteEventSourceMapping", update::delete).route("DELETE /2015-03-31/event-source-mappings/{UUID}"),
        operation!("GetEventSourceMapping", describe::get).route("GET /2015-03-31/event-source-mappings/{UUID}"),
        operation!("ListEventSourceMappings", describe::list).route("GET /2015-03-31/event-source-mappings"),
        operation!("ListTags", tags::list).route("GET /2017-03-31/tags/{Resource}"),
        operation!("TagResource", tags::add).route("POST /2017-03-31/tags/{Resource}"),
        operation!("UntagResource", tags::remove).route("DELETE /2017-03-31/tags/{Resource}"),
        operation!("UpdateEventSourceMapping", update::update).route("PUT /2015-03-31/event-source-mappings/{UUID}"),
        Operation::not_implemented("CreateFunction").route("POST /2015-03-31/functions").note(NO_FUNCTIONS),
        Operation::not_implemented("GetFunction").route("GET /2015-03-31/functions/{FunctionName}").note(NO_FUNCTIONS),
        Operation::not_implemented("Invoke")
            .route("POST /2015-03-31/functions/{FunctionName}/invocations")
            .note(NO_FUNCTIONS),
    ],
};
