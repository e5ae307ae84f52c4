//! Authorization. [`Authorizer`] checks each operation against the ACLs.

mod authorizer;
mod cache;
mod decision;
mod denials;
mod index;
mod matcher;
mod operation_set;
mod protected;
mod subject;

pub use authorizer::{Authorizer, AuthorizerConfig, Denied, Granted};
pub use cache::AclCache;
pub use decision::Decision;
pub use denials::Denials;
pub use matcher::is_malformed_host;
pub use operation_set::OperationSet;
pub use protected::{BackingTopic, FIREHOSE_ID_CHARS, VIDEO_ID_CHARS, is_protected_topic};
pub use subject::Subject;
