//! The paths and signatures of earlier releases.

pub mod configuration {
    pub use crate::features::require_configurations as supported;
    pub use crate::named_config::*;
}

pub mod delegation {
    pub use crate::delegation_token::*;
    pub use crate::features::require_delegation_tokens as supported;
}

pub(crate) mod in_acl {
    pub use crate::acl::WILDCARD_PRINCIPAL as EVERYBODY;
}

pub(crate) mod in_command {
    pub use crate::command::NewPartitions as MorePartitions;
}

pub(crate) mod in_config {
    pub use crate::config::check_consistency as check_together;
    pub use crate::names::is_internal as is_internal_topic;
}

pub(crate) mod in_config_broker {
    pub use crate::config::broker::{
        dynamic_update_error as refuse_dynamic, is_ignored as is_passed_over, metrics_quotas as other, millrace as own,
        split_listener_prefix as of_listener, tiered_storage as tiers,
    };
}

pub(crate) mod in_config_properties {
    pub use crate::text::decode;
}

pub(crate) mod in_config_topic_config {
    pub use crate::config::topic_config::check_consistency as check_together;
}

pub(crate) mod in_delegation_token {
    pub use crate::delegation_token::TokenAction as TokenWish;
}

pub(crate) mod in_features {
    pub use crate::features::{
        ACL_SUPPORT as ACCESS_RULES, LEGACY_TABLE as UNSAID, UnknownLevel as TooNew, missing_level as too_early,
        required_level as needed, unknown_level as too_new,
    };
}

pub(crate) mod in_limits {
    /// Characters of a configuration value.
    pub const CONFIG_VALUE_MAX: usize = 32_767;
    /// Replicas per partition. The replication factor has 16 bits on the wire.
    pub const REPLICATION_FACTOR_MAX: i16 = i16::MAX;
}

pub(crate) mod in_named_config {
    pub use crate::named_config::display_revision as shown;
}

pub(crate) mod in_operation {
    pub use crate::operation::{
        IgnoredBrokers as Without, OperationAction as OperationWish, RebalanceLimits as Pace, ReplicaLocation as Holder,
    };
}

pub(crate) mod in_quota {
    pub use crate::quota::EntityName as Who;
}

pub(crate) mod in_scram {
    pub use crate::scram::UserCredentials as CredentialsOfUser;
}
