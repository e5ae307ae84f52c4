//! What all resources of the REST APIs have: a name, an ARN, a version and tags.

use millrace_aws::Location;
use millrace_aws::tags::{self, Tags};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::{Error, Result, ensure};
use crate::process::now_ms;
use crate::store::{Record, Store};

/// Operations that a resource remembers.
const MAX_OPERATIONS: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    pub name: String,
    /// `arn:aws:<service>:<region>:<account>:<kind>/<name>/<id>`. The id tells apart resources that had the same name.
    pub arn: String,
    pub created_ms: u64,
    /// AWS's `CurrentVersion`, with which a request proves that it saw the last change.
    pub version: String,
    pub tags: Tags,
}

impl Meta {
    pub fn new(location: &Location, service: &str, kind: &str, name: String, tags: Tags) -> Result<Meta> {
        let arn = location.arn(service, format_args!("{kind}/{name}/{}", Uuid::new_v4()));
        let mut meta = Meta { name, arn, created_ms: now_ms(), version: String::new(), tags: Tags::new() };
        meta.renew_version();
        meta.add_tags(tags).map(|()| meta)
    }

    pub fn id(&self) -> &str {
        self.arn.rsplit('/').next().unwrap_or_default()
    }

    /// A new ARN for an operation on this resource.
    pub fn operation_arn(&self) -> String {
        format!("{}/{}", self.arn.replacen('/', "-operation/", 1), Uuid::new_v4())
    }

    pub fn add_tags(&mut self, tags: Tags) -> Result<()> {
        tags::add(&mut self.tags, tags).map_err(|error| Error::Invalid(error.message))
    }

    pub fn renew_version(&mut self) {
        self.version = new_version();
    }

    pub fn check_version(&self, version: &str) -> Result<()> {
        let Meta { name, version: current, .. } = self;
        ensure!(version == current, "CurrentVersion is out of date: {name} has version {current}; describe it again");
        Ok(())
    }
}

pub fn new_version() -> String {
    format!("K{:012X}", rand::random::<u64>() >> 16)
}

pub trait Resource: Record {
    fn meta(&self) -> &Meta;
    fn meta_mut(&mut self) -> &mut Meta;
}

/// Implements [`Resource`] for a record with a field `meta`.
macro_rules! resource {
    ($record:ty) => {
        impl $crate::resource::Resource for $record {
            fn meta(&self) -> &Meta {
                &self.meta
            }

            fn meta_mut(&mut self) -> &mut Meta {
                &mut self.meta
            }
        }
    };
}

pub(crate) use resource;

impl<T: Resource> Store<T> {
    /// The resource with exactly this ARN, which is the one that a policy was evaluated against.
    pub fn find(&self, arn: &str) -> Result<T> {
        let found = self.named_in(arn).filter(|record| record.meta().arn == arn);
        found.ok_or_else(|| Error::NotFound(format!("{} {arn:.300} does not exist", self.kind())))
    }

    /// The resource whose name is in its own ARN or in an operation's.
    pub fn named_in(&self, arn: &str) -> Option<T> {
        self.get(arn.split('/').nth(1)?).ok()
    }
}

/// Drops the oldest operations beyond the limit.
pub fn trim_history<T>(operations: &mut Vec<T>) {
    operations.drain(..operations.len().saturating_sub(MAX_OPERATIONS));
}
