//! What a handler receives.

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::StatusCode;
use http::request::Parts;
use millrace_aws_model::{Decode, Empty, InputError};
use millrace_frontend::quotas::Quota;
use millrace_http::{Budget, Holder, Peer, Reservation, origin};
use millrace_security::audit::{self, Entry, Event, Outcome};
use millrace_security::iam::AuthenticatedKey;
use millrace_security::{Authorizer, Operation, Principal, ResourceKind, Subject};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde::Serialize;

use crate::access::Location;
use crate::caller::Caller;
use crate::change::Change;
use crate::encoding::Encoding;
use crate::error::Error;
use crate::event_stream;
use crate::query_protocol;
use crate::response::{ErrorBody, Response, error_body, full, response, status_code, streaming_response, with_error};
use crate::row::Row;
use crate::upload::Upload;

/// A smaller response fits in the buffer of its connection, and reserves no memory.
const SMALL_RESPONSE_BYTES: usize = 16 << 10;
/// Every AWS SDK sends it.
const SDK_HEADER: &str = "amz-sdk-invocation-id";

/// An authenticated request. The handler must authorize it.
pub struct Call {
    pub operation: &'static str,
    pub principal: Principal,
    pub location: Location,
    pub request: Parts,
    pub(crate) key: Option<AuthenticatedKey>,
    pub(crate) service: &'static str,
    pub(crate) row: Row,
    pub(crate) peer: Peer,
    /// Shared with the endpoint, which charges the response.
    pub(crate) caller: Arc<Mutex<Caller>>,
    pub(crate) labels: Vec<(&'static str, String)>,
    pub(crate) encoding: Encoding,
    pub(crate) body: Bytes,
    /// The mutex only makes the call `Sync`.
    pub(crate) upload: Mutex<Option<Upload>>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) responses: Budget,
    pub(crate) reserved: Option<Reservation>,
    pub(crate) change: Option<Arc<Change>>,
}

impl Call {
    /// Decodes and validates the body, and releases it.
    pub fn decode<T: Decode>(&mut self) -> Result<T, InputError> {
        self.encoding.decode_input(&self.take_body())
    }

    /// For a body that [`Call::decode`] cannot read.
    pub fn take_body(&mut self) -> Bytes {
        std::mem::take(&mut self.body)
    }

    pub fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Whether the request is a form, and expects XML.
    pub fn is_form(&self) -> bool {
        query_protocol::is_form(&self.request.headers)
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
        let host = origin::authority(&self.request);
        let host = host.ok_or_else(|| Error::invalid_argument("The request has no valid Host header."))?;
        let (scheme, default_port) = if self.peer.is_tls { ("https", 443) } else { ("http", 80) };

        // AWS's C video producer never sends its port. The SDKs and `millrace` do, unless it is the default.
        // The producer's user agent is configurable, and `millrace` 0.2.0 sends none.
        let is_millrace = self.header("user-agent").is_none_or(|agent| agent.starts_with("millrace/"));
        let may_omit_port = !is_millrace && self.header(SDK_HEADER).is_none() && !origin::is_forwarded(&self.request);
        Ok(match self.peer.local_port {
            Some(port) if port != default_port && host.port().is_none() && may_omit_port => {
                format!("{scheme}://{host}:{port}")
            }
            _ => format!("{scheme}://{host}"),
        })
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
        Subject { principal: &self.principal, host: self.peer.address.ip(), api: self.operation }
    }

    /// For a call that lasts. Fails once its access key is removed or has another secret.
    pub fn check_key(&self) -> Result<(), Error> {
        // A signed call has no key if that was added while the call arrived.
        if self.key.as_ref().map_or(self.principal.as_iam().is_none(), AuthenticatedKey::is_unchanged) {
            return Ok(());
        }
        Err(Error::access_denied(
            "The access key of this call has been removed or changed; call again with a valid one.",
        ))
    }

    /// Whether ACLs, and not a policy, decide for the user.
    pub fn uses_acls(&self) -> bool {
        self.authorizer.uses_acls(self.subject())
    }

    /// Authorizes this operation on the resource `arn`. For a user without a policy, ACLs decide on `acl`.
    pub fn authorize(&self, arn: &str, acl: (Operation, ResourceKind, &str)) -> Result<(), Error> {
        self.authorize_action(&format!("{}:{}", self.service, self.operation), arn, acl)
    }

    /// As [`Call::authorize`], for another action that the operation implies, such as `kinesis:GetRecords`.
    pub fn authorize_action(&self, action: &str, arn: &str, acl: (Operation, ResourceKind, &str)) -> Result<(), Error> {
        self.name_resource(arn);
        let (operation, kind, name) = acl;
        if self.authorizer.allows_action(self.subject(), action, arn, operation, kind, name) {
            return Ok(());
        }

        let missing = if self.uses_acls() {
            format!("no ACL allows {operation:?} on {kind:?} {name}")
        } else {
            "no IAM policy allows it".to_owned()
        };
        let user = &self.principal;
        Err(Error::access_denied(format!(
            "User: {user} is not authorized to perform: {action} on resource: {arn}, because {missing}."
        )))
    }

    /// Authorizes an action that needs no ACL. A policy must still allow it.
    pub fn authorize_by_policy(&self, action: &str) -> Result<(), Error> {
        if self.uses_acls() {
            return Ok(());
        }
        self.authorize_action(action, "*", (Operation::Describe, ResourceKind::Topic, "*"))
    }

    /// Authorizes `operation` on a topic as for a Kafka client, by the user's policy or by ACLs.
    pub fn authorize_topic(&self, operation: Operation, topic: &str) -> Result<(), Error> {
        self.authorize_as_kafka_client(operation, ResourceKind::Topic, "topic", topic)
    }

    /// As [`Call::authorize_topic`].
    pub fn authorize_group(&self, operation: Operation, group: &str) -> Result<(), Error> {
        self.authorize_as_kafka_client(operation, ResourceKind::Group, "group", group)
    }

    fn authorize_as_kafka_client(
        &self,
        operation: Operation,
        kind: ResourceKind,
        noun: &str,
        name: &str,
    ) -> Result<(), Error> {
        if self.authorizer.allows(self.subject(), operation, kind, name) {
            return Ok(());
        }
        let user = &self.principal;
        Err(Error::access_denied(format!("User: {user} is not authorized to {operation:?} the {noun} {name}.")))
    }

    /// Authorizes a listing. Returns which topics it may show: all under a policy, as in AWS, and else those that ACLs
    /// let the user describe.
    pub fn authorize_listing(&self) -> Result<impl Fn(&str) -> bool, Error> {
        self.authorize_listing_of(ResourceKind::Topic)
    }

    /// As [`Call::authorize_listing`], for ACLs on another kind of resource.
    pub fn authorize_listing_of(&self, kind: ResourceKind) -> Result<impl Fn(&str) -> bool, Error> {
        self.authorize_by_policy(&format!("{}:{}", self.service, self.operation))?;
        let uses_acls = self.uses_acls();
        Ok(move |name: &str| !uses_acls || self.authorizer.would_allow(self.subject(), Operation::Describe, kind, name))
    }

    /// Whether the user may call another operation of this service. ACLs do not count.
    pub fn would_allow(&self, operation: &str, arn: &str) -> bool {
        self.would_allow_action(&format!("{}:{operation}", self.service), arn)
    }

    /// As [`Call::would_allow`], for an action of any service.
    pub fn would_allow_action(&self, action: &str, arn: &str) -> bool {
        self.authorizer.would_allow_action(self.subject(), action, arn)
    }

    /// As [`Call::authorize_topic`]. Does not audit.
    pub fn would_allow_topic(&self, operation: Operation, topic: &str) -> bool {
        self.authorizer.would_allow(self.subject(), operation, ResourceKind::Topic, topic)
    }

    /// Whether ACLs allow `operation` on a topic. `None` if a policy decides for the user. Does not audit.
    pub fn would_acls_allow(&self, operation: Operation, topic: &str) -> Option<bool> {
        let uses_acls = self.uses_acls();
        uses_acls.then(|| self.authorizer.would_allow(self.subject(), operation, ResourceKind::Topic, topic))
    }

    /// Names the changed resource for the audit log, if the authorization could not.
    pub fn name_resource(&self, arn: &str) {
        if let Some(change) = &self.change {
            change.name_resource(arn);
        }
    }

    /// Keeps the call out of the audit log's changes. The handler must then change nothing.
    pub fn mark_dry_run(&self) {
        if let Some(change) = &self.change {
            change.mark_dry_run();
        }
    }

    /// Concludes the authentication of an [`unsigned`](crate::Operation::unsigned) call, with the user that its token was
    /// issued to, or with the reason to refuse it. That user's quotas and share of memory then apply.
    pub fn authenticate_token(&self, issued_to: Result<&Principal, &Error>) -> Result<(), Error> {
        let entry = |outcome| {
            Entry::new(Event::Authentication, self.operation, self.peer.address.ip(), outcome)
                .on(format!("Service:{}", self.service))
        };
        let user = issued_to.map_err(Error::clone);
        let user = user.inspect_err(|error| audit::record(|| entry(Outcome::Failure).because(&error.message)))?;
        if self.peer.authenticate(user) {
            audit::record(|| entry(Outcome::Success).by(user));
        }

        let mut caller = self.caller.lock();
        *caller = Caller::new(user, self.peer.pace.clone(), caller.charge.for_user(user));
        caller.charge.admit(Quota::Bytes(self.row.traffic), 0)
    }

    /// Charges partitions that the call is about to create to `controller_mutation_rate`.
    pub fn charge_partitions(&self, count: usize) -> Result<(), Error> {
        self.caller.lock().charge.admit(Quota::Partitions, count)
    }

    /// For reservations in a service's own budgets.
    pub fn holder(&self) -> Holder {
        self.caller.lock().holder.clone()
    }

    /// Waits for memory for a large response.
    pub async fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        self.reserved = None;
        let reserved = self.responses.reserve(&self.holder(), bytes).await;
        self.reserved = Some(reserved.map_err(|_| Error::out_of_memory(self.service))?);
        Ok(())
    }

    pub fn reply(self, output: &impl Serialize) -> Result<Response, Error> {
        self.reply_with_capacity(output, 0)
    }

    pub fn reply_with_status(self, status: u16, output: &impl Serialize) -> Result<Response, Error> {
        let mut response = self.reply(output)?;
        *response.status_mut() = status_code(status);
        Ok(response)
    }

    /// A response with status 204.
    pub fn reply_without_content(self) -> Result<Response, Error> {
        let mut response = response(self.encoding.content_type(), full(Bytes::new()));
        *response.status_mut() = StatusCode::NO_CONTENT;
        Ok(response)
    }

    /// Responds with an error that has further members.
    pub fn reply_with_error(self, error: &Error, members: &impl Serialize) -> Result<Response, Error> {
        let body = self.encoding.encode(&ErrorBody { code: error.code, message: &error.message, members })?;
        Ok(with_error(response(self.encoding.content_type(), full(body.into())), error))
    }

    /// As [`Call::reply`], for a response of up to about `bytes`, which then needs one allocation.
    pub fn reply_with_capacity(mut self, output: &impl Serialize, bytes: usize) -> Result<Response, Error> {
        let body = self.encoding.encode_with_capacity(output, bytes)?;

        // A change has happened by now, so its response cannot be refused.
        if self.reserved.is_none() && body.len() > SMALL_RESPONSE_BYTES && self.row.is_read_only() {
            let reserved = self.responses.reserve_or_evict(&self.holder(), body.len());
            self.reserved = Some(reserved.map_err(|_| Error::out_of_memory(self.service))?);
        }

        let body = match self.reserved {
            Some(reserved) => reserved.attach(body),
            None => body.into(),
        };
        Ok(response(self.encoding.content_type(), full(body)))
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
