//! What the handlers of MSK's and MSK Connect's APIs share. A route's resource is its label `{arn}`.

use millrace_aws::tags::Tags;
use millrace_aws::{Call, IsoTimestamp, Response, Timestamp, paging};
use millrace_aws_model::Decode;
use millrace_aws_model::msk::{ListTagsForResourceResponse, TagResourceRequest};
use millrace_security::{Operation, ResourceKind};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Error, Result, ensure};
use crate::resource::Resource;
use crate::store::Store;

const MAX_PAGE_ITEMS: usize = 100;
const DEFAULT_LOG_LINES: usize = 100;
/// The manager has no ACLs, so this only describes a denial.
const MANAGING: (Operation, ResourceKind, &str) = (Operation::Alter, ResourceKind::Cluster, "kafka-cluster");

/// A table row for a handler `fn(&S, &mut Call) -> Result<Output>`. The row authorizes the call, so no handler can forget to.
/// A creation is authorized before its ARN exists, so its handler calls `Call::name_resource` for the audit log.
macro_rules! row {
    ($name:literal, $route:literal, $handler:path $(, $await:ident)?) => {
        millrace_aws::Operation::new(
            $name,
            Some(|state, mut call| {
                Box::pin(async move {
                    $crate::rest::authorize(&call)?;
                    let output = $handler(&state, &mut call)$(.$await)?;
                    $crate::rest::reply(call, output)
                })
            }),
        )
        .route($route)
    };
}

pub(crate) use row;

pub fn authorize(call: &Call) -> Result<(), millrace_aws::Error> {
    let arn = Some(call.label("arn")).filter(|arn| !arn.is_empty()).unwrap_or("*");
    call.authorize(arn, MANAGING).map_err(|error| error.with_status(403))
}

/// Authorizes a further action that the call depends on, such as `kafka-cluster:DeleteTopic`.
pub fn require(call: &Call, action: &str, arn: &str) -> Result<()> {
    call.authorize_action(action, arn, MANAGING).map_err(|error| Error::Denied(error.message))
}

pub fn reply(call: Call, output: Result<impl Serialize>) -> Result<Response, millrace_aws::Error> {
    let error = |code, status, message| Err(millrace_aws::Error::new(code, message).with_status(status));
    match output {
        Ok(output) => call.reply(&output),
        Err(Error::Invalid(message)) => error("BadRequestException", 400, message),
        Err(Error::Denied(message)) => error("AccessDeniedException", 403, message),
        Err(Error::NotFound(message)) => error("NotFoundException", 404, message),
        Err(Error::Conflict(message)) => error("ConflictException", 409, message),
        Err(Error::Failed(message)) => error("InternalServerErrorException", 500, message),
    }
}

pub fn input<T: Decode>(call: &mut Call) -> Result<T> {
    call.decode().map_err(|error| Error::Invalid(format!("invalid request: {error}")))
}

pub fn query(call: &Call, name: &str) -> Option<String> {
    call.query(name).next()
}

pub fn number(call: &Call, name: &str) -> Result<Option<usize>> {
    let parse = |text: String| text.parse().map_err(|_| Error::Invalid(format!("{name} must be a whole number")));
    query(call, name).map(parse).transpose()
}

/// How many lines of a log the request asks for.
pub fn log_lines(call: &Call) -> Result<usize> {
    Ok(number(call, "lines")?.unwrap_or(DEFAULT_LOG_LINES))
}

/// Whether the request is only to be checked. `millrace` sends this parameter, which AWS does not have.
/// The caller must honour the result, because a dry run is not audited as a change.
pub fn accept_dry_run(call: &Call) -> bool {
    let is_dry_run = query(call, "dryRun").is_some();
    if is_dry_run {
        call.mark_dry_run();
    }
    is_dry_run
}

/// Changes the route's resource, unless this is a dry run. Checks the parameter `currentVersion` if it is present.
pub fn change<T: Resource, R>(store: &Store<T>, call: &Call, change: impl FnOnce(&mut T) -> Result<R>) -> Result<R> {
    let mut record = store.find(call.label("arn"))?;
    let name = record.meta().name.clone();
    let change = |record: &mut T| {
        query(call, "currentVersion").map_or(Ok(()), |version| record.meta().check_version(&version))?;
        change(record)
    };
    if accept_dry_run(call) { change(&mut record) } else { store.update(&name, change) }
}

pub struct Page<V> {
    pub items: Vec<V>,
    pub next_token: Option<String>,
}

/// The requested page of `items`. Each item comes with a unique key, by which they are sorted.
pub fn page<K, V>(call: &Call, items: impl IntoIterator<Item = (K, V)>) -> Result<Page<V>>
where
    K: Ord + Serialize + DeserializeOwned,
{
    let limit = number(call, "maxResults")?.unwrap_or(MAX_PAGE_ITEMS);
    ensure!((1..=MAX_PAGE_ITEMS).contains(&limit), "maxResults must be between 1 and {MAX_PAGE_ITEMS}");
    let after =
        query(call, "nextToken").filter(|token| !token.is_empty()).map(|token| paging::parse_token::<K>(&token));
    let after = after.transpose().map_err(|error| Error::Invalid(millrace_aws::Error::from(error).message))?;
    let later = items.into_iter().filter(|(key, _)| after.as_ref().is_none_or(|after| key > after));
    let (page, more) = paging::page(later, limit);
    let next_token = page.last().filter(|_| more).map(|(key, _)| paging::token(key));
    Ok(Page { items: page.into_iter().map(|(_, item)| item).collect(), next_token })
}

/// A page of the resources whose names start with the query parameter `prefix`.
pub fn list<T: Resource, V>(store: &Store<T>, call: &Call, prefix: &str, view: impl Fn(&T) -> V) -> Result<Page<V>> {
    let prefix = query(call, prefix).unwrap_or_default();
    let records = store.list().into_iter().filter(|record| record.meta().name.starts_with(&prefix));
    page(call, records.map(|record| (record.meta().name.clone(), view(&record))))
}

/// ListTagsForResource, TagResource and UntagResource, which share a path. Only the first returns tags.
/// MSK Connect has the same structures as MSK.
pub fn tags<T: Resource>(store: &Store<T>, call: &mut Call) -> Result<ListTagsForResourceResponse> {
    let added = match call.operation {
        "ListTagsForResource" => {
            let tags = store.find(call.label("arn"))?.meta().tags.clone();
            return Ok(ListTagsForResourceResponse { tags: Some(tags) });
        }
        "TagResource" => input::<TagResourceRequest>(call)?.tags,
        _ => Tags::new(),
    };
    change(store, call, |record| {
        for key in call.query("tagKeys") {
            drop(record.meta_mut().tags.remove(&key));
        }
        record.meta_mut().add_tags(added).map(|()| ListTagsForResourceResponse { tags: None })
    })
}

/// The kind of resource in the route's ARN, such as `cluster`.
pub fn kind(call: &Call) -> &str {
    call.label("arn").split('/').next().and_then(|prefix| prefix.rsplit(':').next()).unwrap_or_default()
}

pub fn time(epoch_ms: u64) -> IsoTimestamp {
    IsoTimestamp(Timestamp(i64::try_from(epoch_ms).unwrap_or(i64::MAX)))
}
