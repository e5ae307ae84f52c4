//! The definition of one setting: name, type, default, constraints and support level.

use std::borrow::Cow;

use super::url_credentials::{HIDDEN, hide_url_credentials};

/// Value type as Kafka's DescribeConfigs reports it (`DescribeConfigsResponse.ConfigType`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    Bool,
    String,
    Int,
    Short,
    Long,
    Double,
    List,
    Class,
    Password,
}

impl Kind {
    /// The wire code (KIP-569).
    pub const fn wire(self) -> i8 {
        match self {
            Kind::Bool => 1,
            Kind::String => 2,
            Kind::Int => 3,
            Kind::Short => 4,
            Kind::Long => 5,
            Kind::Double => 6,
            Kind::List => 7,
            Kind::Class => 8,
            Kind::Password => 9,
        }
    }
}

/// A constraint on a value beyond its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Check {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    /// Within the range or exactly the third value (gzip level: 1..9, or −1 for the codec's own default).
    BetweenOr(i64, i64, i64),
    /// Inclusive range of a double.
    Ratio(f64, f64),
    OneOf(&'static [&'static str]),
    /// Like `OneOf`, ignoring case.
    OneOfAnyCase(&'static [&'static str]),
    /// A list of these words without duplicates. The flag allows an empty list.
    ListOf(&'static [&'static str], bool),
    /// A list without duplicates or empty items. The flag allows an empty list.
    Distinct(bool),
    NonEmpty,
    /// `partition:broker,…` or `*`: replicas that a replication throttle covers.
    ThrottledReplicas,
    /// `latest`, `earliest` or `by_duration:<ISO 8601 duration>` (KIP-932).
    ShareOffsetReset,
}

/// Importance in the documentation. Not sent on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// The dynamic update mode of a broker setting (`DynamicBrokerConfig.java`). Topic and group settings are always
/// `ClusterWide`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dynamic {
    ReadOnly,
    /// Only for a specific broker.
    PerBroker,
    /// As a cluster-wide default or for a specific broker.
    ClusterWide,
}

/// How far Millrace supports a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// Takes effect.
    Honoured,
    /// Accepted, stored and described because existing configurations contain it, but without effect.
    KnownUnused,
    /// Honoured for these values (or list items). Any other value is rejected with the given reason.
    Only(&'static [&'static str], &'static str),
}

/// Who may set a broker setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetBy {
    /// The node's own file, variables and flags. If the setting is dynamic, an administrator that the authorizer names
    /// may change it too. Paths, programs, endpoints and secrets belong here.
    Node,
    /// Also a cluster configuration, whose author need not have access to the machine.
    Configuration,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ConfigDef {
    pub name: &'static str,
    pub kind: Kind,
    /// `None` is Kafka's null: the setting has no default.
    pub default: Option<&'static str>,
    /// Kafka's default, if it differs.
    pub kafka_default: Option<&'static str>,
    pub check: Check,
    pub importance: Importance,
    pub dynamic: Dynamic,
    pub set_by: SetBy,
    pub support: Support,
    /// Accepted, but hidden from DescribeConfigs and the documentation.
    pub internal: bool,
    pub doc: &'static str,
}

impl ConfigDef {
    /// A read-only, honoured setting of medium importance, which only its node may set.
    pub const fn new(name: &'static str, kind: Kind, default: &'static str, check: Check, doc: &'static str) -> Self {
        ConfigDef {
            name,
            kind,
            default: Some(default),
            kafka_default: None,
            check,
            importance: Importance::Medium,
            dynamic: Dynamic::ReadOnly,
            set_by: SetBy::Node,
            support: Support::Honoured,
            internal: false,
            doc,
        }
    }

    /// Removes the default value.
    pub const fn null(self) -> Self {
        ConfigDef { default: None, ..self }
    }

    /// Records Kafka's default where Millrace's differs.
    pub const fn kafka_default(self, kafka_default: &'static str) -> Self {
        ConfigDef { kafka_default: Some(kafka_default), ..self }
    }

    pub const fn high(self) -> Self {
        ConfigDef { importance: Importance::High, ..self }
    }

    pub const fn low(self) -> Self {
        ConfigDef { importance: Importance::Low, ..self }
    }

    pub const fn cluster_wide(self) -> Self {
        ConfigDef { dynamic: Dynamic::ClusterWide, ..self }
    }

    pub const fn per_broker(self) -> Self {
        ConfigDef { dynamic: Dynamic::PerBroker, ..self }
    }

    pub const fn unused(self) -> Self {
        ConfigDef { support: Support::KnownUnused, ..self }
    }

    pub const fn only(self, allowed: &'static [&'static str], why: &'static str) -> Self {
        ConfigDef { support: Support::Only(allowed, why), ..self }
    }

    pub const fn hidden(self) -> Self {
        ConfigDef { internal: true, ..self }
    }

    /// The value for messages and listings.
    pub fn display<'a>(&self, value: &'a str) -> Cow<'a, str> {
        if self.sensitive() { HIDDEN.into() } else { hide_url_credentials(value) }
    }

    /// Whether the value must never be displayed.
    pub const fn sensitive(&self) -> bool {
        matches!(self.kind, Kind::Password)
    }
}
