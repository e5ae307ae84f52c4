//! What a handler receives and returns.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::header::{CONTENT_TYPE, HOST};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use millrace_security::{Authorizer, Operation, Principal, ResourceKind, Subject};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::access::Location;
use crate::encoding::Encoding;
use crate::error::Error;
use crate::event_stream;
use crate::upload::Upload;

pub type Response = http::Response<UnsyncBoxBody<Bytes, Error>>;

/// Marks a request that arrived over TLS.
#[derive(Clone, Copy)]
pub(crate) struct OverTls;

/// An input or output without fields.
#[derive(Debug, Serialize, Deserialize)]
pub struct Empty {}

#[derive(Serialize)]
struct ErrorBody<'a> {
    #[serde(rename = "__type")]
    code: &'a str,
    message: &'a str,
}

/// An authenticated request. The handler must authorize it.
pub struct Call {
    pub operation: &'static str,
    pub principal: Principal,
    pub location: Location,
    pub request: Parts,
    pub(crate) service: &'static str,
    pub(crate) peer: IpAddr,
    pub(crate) labels: Vec<(&'static str, String)>,
    pub(crate) encoding: Encoding,
    pub(crate) body: Bytes,
    /// The mutex only makes the call `Sync`.
    pub(crate) upload: Mutex<Option<Upload>>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) memory: Memory,
    pub(crate) reserved: Option<OwnedSemaphorePermit>,
}

/// Bounds the bytes of large requests and responses.
#[derive(Clone)]
pub(crate) struct Memory {
    permits: Arc<Semaphore>,
    total: usize,
}

impl Memory {
    pub fn new(total: usize) -> Memory {
        Memory { permits: Arc::new(Semaphore::new(total)), total }
    }

    pub async fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.permits.clone().acquire_many_owned(u32::try_from(bytes.min(self.total)).unwrap_or(u32::MAX)).await.ok()
    }
}

/// A response body that returns its memory once it is sent.
struct Reserved(Vec<u8>, #[expect(dead_code, reason = "held until dropped")] Option<OwnedSemaphorePermit>);

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Call {
    /// Decodes the body, and releases it.
    pub fn input<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        self.encoding.decode(&std::mem::take(&mut self.body))
    }

    /// The body of an [`upload`](crate::Operation::upload) operation.
    pub fn upload(&mut self) -> Result<Upload, Error> {
        self.upload.get_mut().take().ok_or_else(|| Error::internal("The operation has no streaming body."))
    }

    /// A header's value, if it is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.request.headers.get(name)?.to_str().ok()
    }

    /// The scheme and authority that the client used.
    pub fn origin(&self) -> Result<String, Error> {
        let host = self.header(HOST.as_str()).and_then(|host| host.parse::<http::uri::Authority>().ok());
        let host = host.or_else(|| self.request.uri.authority().cloned());
        let host = host.ok_or_else(|| Error::invalid_argument("The request has no valid Host header."))?;
        Ok(format!("{}://{host}", if self.request.extensions.get::<OverTls>().is_some() { "https" } else { "http" }))
    }

    /// The decoded path segment for `{name}` in the operation's route.
    pub fn label(&self, name: &str) -> &str {
        self.labels.iter().find(|(label, _)| *label == name).map_or("", |(_, value)| value)
    }

    /// The values of a query parameter.
    pub fn query<'a>(&'a self, name: &'a str) -> impl Iterator<Item = String> + 'a {
        let pairs = self.request.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
        let values = pairs.filter(move |(key, _)| *key == name);
        values.map(|(_, value)| percent_decode_str(value).decode_utf8_lossy().into_owned())
    }

    fn subject(&self) -> Subject<'_> {
        Subject { principal: &self.principal, host: self.peer, api: self.operation }
    }

    /// Authorizes this operation on the resource `arn`. For a user without a policy, ACLs decide on `acl`.
    pub fn authorize(&self, arn: &str, acl: (Operation, ResourceKind, &str)) -> Result<(), Error> {
        self.authorize_action(&format!("{}:{}", self.service, self.operation), arn, acl)
    }

    /// As [`Call::authorize`], for another action that the operation implies, such as `kinesis:GetRecords`.
    pub fn authorize_action(&self, action: &str, arn: &str, acl: (Operation, ResourceKind, &str)) -> Result<(), Error> {
        if self.authorizer.allows_action(self.subject(), (action, arn), acl) {
            return Ok(());
        }
        let (operation, kind, name) = acl;
        let missing = match self.authorizer.uses_acls(self.subject()) {
            true => format!("no ACL allows {operation:?} on {kind:?} {name}"),
            false => "no IAM policy allows it".to_owned(),
        };
        let user = &self.principal;
        Err(Error::access_denied(format!(
            "User: {user} is not authorized to perform: {action} on resource: {arn}, because {missing}."
        )))
    }

    /// Authorizes `operation` on a topic as for a Kafka client, by the user's policy or by ACLs.
    pub fn authorize_topic(&self, operation: Operation, topic: &str) -> Result<(), Error> {
        if self.authorizer.allows(self.subject(), operation, ResourceKind::Topic, topic) {
            return Ok(());
        }
        let user = &self.principal;
        Err(Error::access_denied(format!("User: {user} is not authorized to {operation:?} the topic {topic}.")))
    }

    /// Authorizes a listing. Returns which topics it may show: all under a policy, as in AWS, and else those that ACLs
    /// let the user describe.
    pub fn authorize_listing(&self) -> Result<impl Fn(&str) -> bool, Error> {
        let uses_acls = self.authorizer.uses_acls(self.subject());
        if !uses_acls {
            self.authorize("*", (Operation::Describe, ResourceKind::Topic, "*"))?;
        }
        Ok(move |topic: &str| {
            !uses_acls || self.authorizer.would_allow(self.subject(), Operation::Describe, ResourceKind::Topic, topic)
        })
    }

    /// Waits for memory for a large response, in place of the request's.
    pub async fn reserve(&mut self, bytes: usize) {
        self.reserved = None;
        self.reserved = self.memory.reserve(bytes).await;
    }

    pub fn reply(self, output: &impl Serialize) -> Result<Response, Error> {
        let body = self.encoding.encode(output)?;
        let reserved = self.reserved.and_then(|mut all| all.split(body.len().min(all.num_permits())));
        Ok(response(self.encoding.content_type(), full(Bytes::from_owner(Reserved(body, reserved)))))
    }

    /// Responds with a stream of events called `name`. It is polled only as fast as the client reads.
    pub fn reply_with_events<T: Serialize>(
        self,
        name: &'static str,
        events: impl Stream<Item = Result<T, Error>> + Send + 'static,
    ) -> Result<Response, Error> {
        let encoding = self.encoding;
        let initial = event_stream::event("initial-response", encoding, &encoding.encode(&Empty {})?);
        let frames = events.map(move |event| match event.and_then(|event| encoding.encode(&event)) {
            Ok(payload) => event_stream::event(name, encoding, &payload),
            Err(error) => event_stream::exception(error.code, encoding, &error_body(&error, encoding)),
        });
        Ok(streaming_response(event_stream::CONTENT_TYPE, stream::once(async { initial }).chain(frames).map(Ok)))
    }
}

/// A response that is polled only as fast as the client reads. An error aborts it, so that the client cannot take it
/// for complete.
pub fn streaming_response(
    content_type: &'static str,
    body: impl Stream<Item = Result<Bytes, Error>> + Send + 'static,
) -> Response {
    response(content_type, StreamBody::new(body.map(|bytes| bytes.map(Frame::data))))
}

fn full(bytes: Bytes) -> impl http_body::Body<Data = Bytes, Error = Error> {
    Full::new(bytes).map_err(|never| match never {})
}

fn response(
    content_type: &'static str,
    body: impl http_body::Body<Data = Bytes, Error = Error> + Send + 'static,
) -> Response {
    let mut response = http::Response::new(body.boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn error_body(error: &Error, encoding: Encoding) -> Vec<u8> {
    encoding.encode(&ErrorBody { code: error.code, message: &error.message }).unwrap_or_default()
}

pub(crate) fn error_response(error: &Error, encoding: Encoding) -> Response {
    let mut response = response(encoding.content_type(), full(error_body(error, encoding).into()));
    *response.status_mut() = StatusCode::from_u16(error.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(error.code));
    response
}
