//! Finds the stream that a request names, and authorizes the request.

use millrace_aws::{Call, Error, Location, allowance, check_name};
use millrace_frontend::cluster::ClusterError;
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;
use millrace_security::{Operation, ResourceKind};

use crate::service::Video;
use crate::stream::{View, acl_topic, not_found, resource};

pub const SERVICE: &str = "kinesisvideo";
const MAX_NAME_LEN: usize = 256;

#[derive(Clone, Copy)]
pub struct StreamRef<'a> {
    pub name: Option<&'a str>,
    pub arn: Option<&'a str>,
}

/// Authorizes the IAM action `action`, or else `operation` by ACLs.
pub fn authorize_action(
    call: &Call,
    action: &str,
    name: &str,
    created_ms: i64,
    operation: Operation,
) -> Result<(), Error> {
    let arn = call.location.arn(SERVICE, resource(name, created_ms));
    let topic = acl_topic(name);
    call.authorize_action(&format!("{SERVICE}:{action}"), &arn, (operation, ResourceKind::Topic, &topic))
}

pub fn authorize(call: &Call, view: &View, operation: Operation) -> Result<(), Error> {
    call.check_key()?;
    authorize_action(call, call.operation, &view.name, view.stream.created_ms, operation)
}

impl<'a> StreamRef<'a> {
    pub fn new(name: &'a Option<String>, arn: &'a Option<String>) -> StreamRef<'a> {
        StreamRef { name: name.as_deref(), arn: arn.as_deref() }
    }

    /// The name, and the creation time if it is from an ARN.
    fn parse(&self) -> Result<(&str, Option<i64>), Error> {
        let (name, created_ms) = match (self.name, self.arn) {
            (Some(name), None) => (name, None),
            (None, Some(arn)) => {
                let parts = Location::resource(SERVICE, arn).and_then(|it| it.strip_prefix("stream/")?.split_once('/'));
                let parts = parts.and_then(|(name, created)| Some((name, Some(created.parse().ok()?))));
                parts.ok_or_else(|| Error::invalid_argument("The ARN must end with stream/NAME/CREATION_TIME."))?
            }
            _ => return Err(Error::invalid_argument("Specify either the stream's name or its ARN.")),
        };
        Ok((check_name(name, MAX_NAME_LEN)?, created_ms))
    }

    /// Only an authorized caller learns whether the stream exists.
    fn find(&self, video: &Video, image: &Image, call: &Call, operation: Operation) -> Result<View, Error> {
        let (name, created_ms) = self.parse()?;
        let view = View::find(&video.cluster, image, name);
        let found_ms = view.as_ref().ok().map(|view| view.stream.created_ms);
        if authorize_action(call, call.operation, name, created_ms.or(found_ms).unwrap_or(0), operation).is_err() {
            let user = &call.principal;
            let action = call.operation;
            let why = format!("User: {user} is not authorized to perform: {SERVICE}:{action} on stream {name}.");
            let remedy =
                format!("Allow that action in a policy, or {operation:?} on the topic {} in an ACL.", acl_topic(name));
            return Err(Error::access_denied(format!("{why} {remedy}")));
        }

        view.and_then(|view| {
            if created_ms.is_none_or(|ms| ms == view.stream.created_ms) { Ok(view) } else { Err(not_found(name)) }
        })
    }

    /// Includes the changes that other brokers have acknowledged.
    pub async fn authorize(&self, video: &Video, call: &Call, operation: Operation) -> Result<View, Error> {
        self.find(video, &*video.cluster.current_image().await, call, operation)
    }

    /// Stores the change that `edit` derives from the current stream, again after a concurrent change.
    pub async fn change(
        &self,
        video: &Video,
        call: &Call,
        operation: Operation,
        edit: impl Fn(&View) -> Result<DocumentChange, Error>,
    ) -> Result<View, Error> {
        let mut retries = video.cluster.retries();
        loop {
            let view = self.authorize(video, call, operation).await?;
            let change = edit(&view)?;
            allowance::check_stream(&video.cluster.image(), &change, view.stream.creator.as_deref())?;

            match video.cluster.alter(vec![change]).await {
                Err(ClusterError::Conflict) if retries.wait().await => {}
                result => return Ok(result.map(|()| view)?),
            }
        }
    }
}
