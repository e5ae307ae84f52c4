//! The names of tables in requests, and who may use them. In ACLs, a table is the group of its name.

use millrace_aws::{Call, Error, Location, check_name};
use millrace_aws_model::Decode;
use millrace_security::{Operation, ResourceKind};

const MIN_NAME_LENGTH: usize = 3;
const MAX_NAME_LENGTH: usize = 255;

pub fn decode<T: Decode>(call: &mut Call) -> Result<T, Error> {
    call.decode().map_err(|error| invalid(error.into()))
}

/// DynamoDB has one error for all invalid input.
pub fn invalid(error: Error) -> Error {
    error.renamed("InvalidArgumentException", "ValidationException")
}

pub fn arn(call: &Call, resource: &str) -> String {
    call.location.arn("dynamodb", format_args!("table/{resource}"))
}

/// From a name or an ARN.
pub fn table_name(given: &str) -> Result<&str, Error> {
    let in_arn = Location::resource("dynamodb", given).and_then(|resource| resource.strip_prefix("table/"));
    let name = check_name(in_arn.unwrap_or(given), MAX_NAME_LENGTH)?;
    if name.len() < MIN_NAME_LENGTH {
        return Err(Error::validation(format!("A table's name must have at least {MIN_NAME_LENGTH} characters.")));
    }
    Ok(name)
}

/// Returns the table's name. `operation` is what an ACL must allow.
pub fn authorize(call: &Call, given: &str, operation: Operation) -> Result<String, Error> {
    authorize_action(call, call.operation, given, operation)
}

/// As [`authorize`], for another action that the call implies.
pub fn authorize_action(call: &Call, action: &str, given: &str, operation: Operation) -> Result<String, Error> {
    let name = table_name(given)?;
    call.authorize_action(&format!("dynamodb:{action}"), &arn(call, name), (operation, ResourceKind::Group, name))?;
    Ok(name.to_owned())
}
