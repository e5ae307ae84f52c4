//! The ACLs that a route needs, and their wording.

use millrace_metadata::ErrorCode;
use millrace_metadata::acl::{Operation, ResourceKind};
use millrace_metadata::document::VIDEO_TOPIC_PREFIX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    Cluster,
    Topic,
    Group,
    TransactionalId,
    /// A video stream, whose ACLs name a topic.
    Video,
}

impl Resource {
    pub fn kind(self) -> ResourceKind {
        match self {
            Resource::Cluster => ResourceKind::Cluster,
            Resource::Topic | Resource::Video => ResourceKind::Topic,
            Resource::Group => ResourceKind::Group,
            Resource::TransactionalId => ResourceKind::TransactionalId,
        }
    }

    fn denial(self) -> ErrorCode {
        match self {
            Resource::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Resource::Topic | Resource::Video => ErrorCode::TopicAuthorizationFailed,
            Resource::Group => ErrorCode::GroupAuthorizationFailed,
            Resource::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Need {
    pub operation: Operation,
    pub resource: Resource,
}

impl Need {
    /// Such as `Write on topic orders`.
    pub fn on(self, name: Option<&str>) -> String {
        let resource = match (self.resource, name) {
            (Resource::Cluster, _) => "the cluster".to_owned(),
            (Resource::Topic, Some(name)) => format!("topic {name}"),
            (Resource::Video, Some(name)) => format!("topic {VIDEO_TOPIC_PREFIX}{name}"),
            (Resource::Group, Some(name)) => format!("group {name}"),
            (Resource::Topic | Resource::Video, None) => "that topic".to_owned(),
            (Resource::Group, None) => "that group".to_owned(),
            (Resource::TransactionalId, Some(name)) => format!("transactional id {name}"),
            (Resource::TransactionalId, None) => "that transactional id".to_owned(),
        };
        format!("{} on {resource}", self.operation.name())
    }

    /// The one of a route's `needs` that an error code denies. `name` is that of the first one's resource.
    pub fn denied_by(needs: &[Need], code: ErrorCode, name: Option<&str>) -> Option<String> {
        let index = needs.iter().position(|need| need.resource.denial() == code)?;
        Some(needs[index].on(name.filter(|_| index == 0)))
    }
}
