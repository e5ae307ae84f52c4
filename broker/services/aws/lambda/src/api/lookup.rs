//! What the handlers share: errors, authorization, and reading and changing a mapping's document.

use millrace_aws::allowance::{Allowance, RESERVE_DIVISOR};
use millrace_aws::{Call, Empty, Error, check_name};
use millrace_aws_model::Decode;
use millrace_frontend::cluster::{ClusterError, load, put};
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::ABSENT;
use millrace_metadata::features::{MILLRACE_VERSION, UNIQUE_MAPPINGS};
use millrace_security::{Operation, ResourceKind};

use crate::documents::{MAPPINGS, Mapping, UNIQUENESS};
use crate::service::Lambda;

const MAX_MAPPINGS: usize = 1000;
/// This leaves part of the documents' space to the other services.
const MAX_TOTAL_BYTES: usize = 8 << 20;
/// A mapping may always grow by this much, so that it can be disabled at the limit.
const SMALL_CHANGE_BYTES: usize = 16;
const UUID_LENGTH: usize = 36;
/// How often a change is tried when others change the same document.
pub const MAX_CONFLICTS: usize = 200;

pub fn invalid(why: impl ToString) -> Error {
    Error::new("InvalidParameterValueException", why.to_string())
}

pub fn conflict(why: impl Into<String>) -> Error {
    Error::new("ResourceConflictException", why).with_status(409)
}

/// Gives an error of the shared code Lambda's name.
pub fn translated(error: impl Into<Error>) -> Error {
    let error: Error = error.into();
    error
        .renamed("InvalidArgumentException", "InvalidParameterValueException")
        .renamed("InternalFailureException", "ServiceException")
}

pub fn decode<T: Decode>(call: &mut Call) -> Result<T, Error> {
    call.decode().map_err(translated)
}

pub fn arn(call: &Call, uuid: &str) -> String {
    call.location.arn("lambda", format_args!("event-source-mapping:{uuid}"))
}

/// `operation` is what an ACL must allow on `group`.
pub fn authorize(call: &Call, uuid: &str, operation: Operation, group: &str) -> Result<(), Error> {
    call.authorize(&arn(call, uuid), (operation, ResourceKind::Group, group))
}

/// The mapping and its document's version, if the caller may do `operation` with it.
pub async fn find(lambda: &Lambda, call: &Call, uuid: &str, operation: Operation) -> Result<(Mapping, u64), Error> {
    check_name(uuid, UUID_LENGTH)?;
    let found = load::<Mapping>(&*lambda.cluster.current_image().await, MAPPINGS, uuid).map_err(translated)?;

    // ACLs go by the function. Without one, only a policy can refuse: a client must learn that its deletion is complete.
    match &found {
        Some((mapping, _)) => authorize(call, uuid, operation, &mapping.acl_name())?,
        None if !call.uses_acls() => authorize(call, uuid, operation, "")?,
        None => {}
    }
    found.ok_or_else(|| Error::not_found("The resource you requested does not exist.").with_status(404))
}

/// The change that replaces this version of the mapping's document, if the limits allow it.
pub fn store(image: &Image, mapping: &Mapping, version: u64) -> Result<DocumentChange, Error> {
    let key = format!("{MAPPINGS}{}", mapping.uuid());
    let change = put(&key, version, mapping).map_err(translated)?;
    let bytes = change.value.as_ref().map_or(0, |value| value.len());
    let old_bytes = image.documents().get(&key).map_or(0, |document| document.value.len());

    let others = image.documents().under(MAPPINGS).filter(|document| *document.key != *key);
    let sizes: Vec<usize> = others.map(|document| document.value.len()).collect();
    let total = sizes.iter().sum::<usize>() + bytes;
    let slack = MAX_MAPPINGS * SMALL_CHANGE_BYTES + MAX_TOTAL_BYTES / RESERVE_DIVISOR;
    let limit = MAX_TOTAL_BYTES + if bytes <= old_bytes + SMALL_CHANGE_BYTES { slack } else { 0 };
    let exceeds = (old_bytes == 0 && sizes.len() >= MAX_MAPPINGS) || (bytes > old_bytes && total > limit);

    let allowance = Allowance { prefixes: &[MAPPINGS], count: MAX_MAPPINGS, bytes: MAX_TOTAL_BYTES };
    if exceeds && !allowance.has_reserve_for(image, &key, bytes, mapping.creator.as_deref()) {
        return Err(invalid(format!(
            "There can be {MAX_MAPPINGS} mappings, of {MAX_TOTAL_BYTES} bytes together; delete some."
        )));
    }
    Ok(change)
}

/// A change that fails if another mapping was created or got another function since `image`. Two concurrent calls could
/// otherwise both find that they are unique.
pub fn uniqueness(image: &Image) -> Result<Option<DocumentChange>, Error> {
    if image.level(MILLRACE_VERSION) < UNIQUE_MAPPINGS {
        return Ok(None);
    }

    let version = image.documents().get(UNIQUENESS).map_or(ABSENT, |document| document.version);
    put(UNIQUENESS, version, &Empty {}).map(Some).map_err(translated)
}

/// Stores the changed mapping, and starts again after a conflict.
pub async fn modify(
    lambda: &Lambda,
    call: &Call,
    uuid: &str,
    change: impl Fn(&mut Mapping) -> Result<(), Error>,
) -> Result<Mapping, Error> {
    for _ in 0..MAX_CONFLICTS {
        let (mut mapping, version) = find(lambda, call, uuid, Operation::Read).await?;
        let image = lambda.cluster.image();
        let function = mapping.configuration.function_arn.clone();
        change(&mut mapping)?;

        let mut changes = vec![store(&image, &mapping, version)?];
        if mapping.configuration.function_arn != function {
            changes.extend(uniqueness(&image)?);
        }

        match lambda.cluster.alter(changes).await {
            Err(ClusterError::Conflict) => {}
            result => return result.map(|()| mapping).map_err(translated),
        }
    }
    Err(conflict("The mapping is being changed by other calls."))
}
