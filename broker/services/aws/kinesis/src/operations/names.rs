//! How requests name streams, consumers and shards, and the authorization of those names.

use std::collections::BTreeMap;

use millrace_aws::tags::Tags;
use millrace_aws::{Call, Error, Location, check_name};
use millrace_security::{Operation, ResourceKind};

use crate::service::View;
use crate::stream::{Consumer, ShardId};

const MAX_NAME_LEN: usize = 128;

/// The fields that name a stream in most inputs.
#[derive(Clone, Copy)]
pub struct StreamRef<'a> {
    name: Option<&'a str>,
    arn: Option<&'a str>,
}

impl<'a> StreamRef<'a> {
    pub fn new(name: &'a Option<String>, arn: &'a Option<String>) -> StreamRef<'a> {
        StreamRef { name: name.as_deref(), arn: arn.as_deref() }
    }

    pub fn name(self) -> Result<&'a str, Error> {
        let of_arn = self.arn.map(parse_arn).transpose()?;
        match (self.name, of_arn) {
            (_, Some((_, Some(_)))) => Err(Error::invalid_argument("StreamARN is the ARN of a consumer.")),
            (Some(name), Some((other, _))) if name != other => {
                Err(Error::invalid_argument("StreamName and StreamARN name different streams."))
            }
            (Some(name), _) | (None, Some((name, _))) => check(name),
            (None, None) => Err(Error::invalid_argument("Either StreamName or StreamARN is required.")),
        }
    }

    /// Returns the name once the caller may perform the call on the stream.
    pub fn authorize(self, call: &Call, operation: Operation) -> Result<&'a str, Error> {
        let name = self.name()?;
        authorize(call, name, operation).map(|()| name)
    }
}

pub fn check(name: &str) -> Result<&str, Error> {
    check_name(name, MAX_NAME_LEN)
}

/// `operation` is the one that ACLs must allow on the stream's topic.
pub fn authorize(call: &Call, stream: &str, operation: Operation) -> Result<(), Error> {
    call.authorize(&stream_arn(call, stream), (operation, ResourceKind::Topic, stream))
}

/// Creating a resource with tags also needs the permission to tag it.
pub fn authorize_tags(
    call: &Call,
    action: &str,
    stream: &str,
    operation: Operation,
    tags: Option<&Tags>,
) -> Result<(), Error> {
    match tags.filter(|tags| !tags.is_empty()) {
        Some(_) => call.authorize_action(action, &stream_arn(call, stream), (operation, ResourceKind::Topic, stream)),
        None => Ok(()),
    }
}

pub fn stream_arn(call: &Call, name: &str) -> String {
    call.location.arn("kinesis", format_args!("stream/{name}"))
}

#[derive(Clone)]
pub struct ConsumerRef {
    pub stream: String,
    pub name: String,
    /// In seconds. It distinguishes a consumer from an earlier one of the same name.
    pub created: i64,
}

impl ConsumerRef {
    pub fn of(stream: &str, name: &str, created_ms: i64) -> ConsumerRef {
        ConsumerRef { stream: stream.to_owned(), name: name.to_owned(), created: created_ms / 1000 }
    }

    pub fn parse(arn: &str) -> Result<ConsumerRef, Error> {
        parse_arn(arn)?.1.ok_or_else(|| Error::validation("ConsumerARN must end with stream/NAME/consumer/NAME:TIME."))
    }

    pub fn arn(&self, call: &Call) -> String {
        format!("{}/consumer/{}:{}", stream_arn(call, &self.stream), self.name, self.created)
    }

    pub fn authorize(&self, call: &Call, operation: Operation) -> Result<(), Error> {
        call.authorize(&self.arn(call), (operation, ResourceKind::Topic, &self.stream))
    }

    pub fn find<'a>(&self, view: &'a View) -> Result<&'a Consumer, Error> {
        let consumer = view.consumers.get(&self.name).filter(|consumer| consumer.created_ms / 1000 == self.created);
        consumer.ok_or_else(|| Error::not_found(format!("Consumer {} of stream {} not found.", self.name, self.stream)))
    }
}

/// A stream or a consumer. Both have tags and a policy.
pub struct Resource<'a> {
    pub stream: &'a str,
    pub consumer: Option<ConsumerRef>,
}

impl<'a> Resource<'a> {
    pub fn parse(arn: &'a str) -> Result<Resource<'a>, Error> {
        let (stream, consumer) = parse_arn(arn)?;
        Ok(Resource { stream, consumer })
    }

    /// Returns the resource once the caller may perform the call on it.
    pub fn authorize(self, call: &Call, operation: Operation) -> Result<Resource<'a>, Error> {
        match &self.consumer {
            Some(consumer) => consumer.authorize(call, operation)?,
            None => authorize(call, self.stream, operation)?,
        }
        Ok(self)
    }

    /// `None` for a stream. `consumers` is a copy of the view's.
    pub fn consumer_mut<'c>(
        &self,
        view: &View,
        consumers: &'c mut BTreeMap<String, Consumer>,
    ) -> Result<Option<&'c mut Consumer>, Error> {
        let Some(consumer) = &self.consumer else { return Ok(None) };
        consumer.find(view)?;
        Ok(consumers.get_mut(&consumer.name))
    }
}

/// The stream of an ARN, and the consumer if it has one.
pub fn parse_arn(arn: &str) -> Result<(&str, Option<ConsumerRef>), Error> {
    let invalid = || Error::validation("The ARN is not of the form arn:aws:kinesis:REGION:ACCOUNT:stream/NAME.");
    let path =
        Location::resource("kinesis", arn).and_then(|resource| resource.strip_prefix("stream/")).ok_or_else(invalid)?;
    let Some((stream, consumer)) = path.split_once("/consumer/") else { return Ok((check(path)?, None)) };
    let (name, created) = consumer.split_once(':').ok_or_else(invalid)?;
    let name = check(name)?.to_owned();
    let created = created.parse().map_err(|_| invalid())?;
    Ok((stream, Some(ConsumerRef { stream: check(stream)?.to_owned(), name, created })))
}

pub fn shard_id(text: &str) -> Result<ShardId, Error> {
    ShardId::parse(text).ok_or_else(|| Error::not_found(format!("Shard {text} does not exist.")))
}

pub fn hash_key(field: &str, text: &str) -> Result<u128, Error> {
    text.parse()
        .map_err(|_| Error::invalid_argument(format!("{field} must be in the range 0 to 2^128 - 1; it is {text}.")))
}

/// Ends a call that only asks whether it would succeed.
pub fn stop_dry_run(dry_run: Option<bool>) -> Result<(), Error> {
    match dry_run {
        Some(true) => {
            Err(Error::new("DryRunOperationException", "The request would have succeeded, but DryRun is set."))
        }
        Some(false) | None => Ok(()),
    }
}
