//! Client quotas (KIP-13, 124, 546, 599, 612). Entities, keys and validation follow `ClientQuotaControlManager`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crate::enums::named;

/// A user name, client id or IP address. `None` is the default entity, which covers those without their own quota.
pub type EntityName = Option<String>;

/// Kafka's entity type names.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// The entity that a quota applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaEntity {
    User(EntityName),
    Client(EntityName),
    UserClient { user: EntityName, client: EntityName },
    Ip(EntityName),
}

impl QuotaEntity {
    /// Builds an entity from types and names. For a repeated type, the last name wins.
    ///
    /// # Errors
    /// The reason why the parts are not a valid entity.
    pub fn from_parts(parts: impl IntoIterator<Item = (String, EntityName)>) -> Result<QuotaEntity, String> {
        let parts: BTreeMap<String, EntityName> = parts.into_iter().collect();
        for (kind, name) in &parts {
            if ![USER, CLIENT_ID, IP].contains(&&**kind) {
                return Err(format!(
                    "Unknown quota entity type {kind:?}; the valid types are {USER}, {CLIENT_ID} and {IP}."
                ));
            }
            if name.as_ref().is_some_and(String::is_empty) {
                return Err(format!("The {kind} has an empty name; omit the name to select the default."));
            }
        }

        match (parts.get(USER).cloned(), parts.get(CLIENT_ID).cloned(), parts.get(IP).cloned()) {
            (Some(user), Some(client), None) => Ok(QuotaEntity::UserClient { user, client }),
            (Some(user), None, None) => Ok(QuotaEntity::User(user)),
            (None, Some(client), None) => Ok(QuotaEntity::Client(client)),
            (None, None, Some(ip)) => match &ip {
                Some(text) if text.parse::<IpAddr>().is_err() => {
                    Err(format!("{text} is not an IP address; host names are not resolved."))
                }
                _ => Ok(QuotaEntity::Ip(ip)),
            },
            (None, None, None) => Err("The quota entity is empty.".to_owned()),
            (_, _, Some(_)) => Err("An IP address cannot be combined with a user or a client id.".to_owned()),
        }
    }

    /// The entity types and names.
    pub fn parts(&self) -> Vec<(&'static str, &EntityName)> {
        match self {
            QuotaEntity::User(user) => vec![(USER, user)],
            QuotaEntity::Client(client) => vec![(CLIENT_ID, client)],
            QuotaEntity::UserClient { user, client } => vec![(USER, user), (CLIENT_ID, client)],
            QuotaEntity::Ip(ip) => vec![(IP, ip)],
        }
    }
}

named! {
    /// The quota type (`QuotaConfig`).
    QuotaKey {
        /// Bytes of Produce requests per second.
        ProducerByteRate = "producer_byte_rate",
        /// Bytes of fetched records per second.
        ConsumerByteRate = "consumer_byte_rate",
        /// Request handler time, in percent of one thread.
        RequestPercentage = "request_percentage",
        /// Partitions created or deleted per second.
        ControllerMutationRate = "controller_mutation_rate",
        /// New connections per second from one IP address.
        ConnectionCreationRate = "connection_creation_rate",
    }
}

impl QuotaKey {
    /// Looks up a quota key by name.
    ///
    /// # Errors
    /// The entity type has no such quota.
    pub fn of(entity: &QuotaEntity, name: &str) -> Result<QuotaKey, String> {
        let is_ip = matches!(entity, QuotaEntity::Ip(_));
        let possible = QuotaKey::ALL.into_iter().filter(|key| (*key == QuotaKey::ConnectionCreationRate) == is_ip);
        possible.clone().find(|key| key.name() == name).ok_or_else(|| {
            let entity = entity.parts().iter().map(|(kind, _)| *kind).collect::<Vec<_>>().join(" and ");
            let names = possible.map(|key| key.name()).collect::<Vec<_>>().join(", ");
            format!("There is no quota {name} for {entity}, only {names}.")
        })
    }

    /// Validates a value for this key.
    ///
    /// # Errors
    /// The reason why the value is invalid.
    pub fn value(self, value: f64) -> Result<QuotaValue, String> {
        /// Tolerance of the whole-number check.
        const TOLERANCE: f64 = 1e-6;
        let name = self.name();
        let (whole, max) = match self {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => (true, i64::MAX as f64),
            QuotaKey::ConnectionCreationRate => (true, f64::from(i32::MAX)),
            QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => (false, f64::INFINITY),
        };

        // NaN fails every comparison and needs its own check.
        if value.is_nan() || value <= 0.0 {
            return Err(format!("{name}={value}: must be greater than 0; remove the quota to have no limit."));
        }
        if value > max {
            return Err(format!("{name}={value}: must be at most {max}."));
        }
        if whole && (value - value.round()).abs() > TOLERANCE {
            return Err(format!("{name}={value}: must be a whole number."));
        }
        Ok(QuotaValue(value))
    }
}

/// A positive limit. [`QuotaKey`] gives the unit.
#[derive(Debug, Clone, Copy)]
pub struct QuotaValue(f64);

impl QuotaValue {
    pub fn get(self) -> f64 {
        self.0
    }
}

impl PartialEq for QuotaValue {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for QuotaValue {}

/// The limits of one entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuotaLimits([Option<QuotaValue>; QuotaKey::ALL.len()]);

impl QuotaLimits {
    pub fn get(&self, key: QuotaKey) -> Option<QuotaValue> {
        self.0[key as usize]
    }

    pub fn set(&mut self, key: QuotaKey, value: Option<QuotaValue>) {
        self.0[key as usize] = value;
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    /// The limits that are set.
    pub fn iter(&self) -> impl Iterator<Item = (QuotaKey, QuotaValue)> {
        let limits = *self;
        QuotaKey::ALL.into_iter().filter_map(move |key| Some((key, limits.get(key)?)))
    }
}

/// Entities that have quotas, sorted.
pub type Quotas = BTreeMap<Arc<QuotaEntity>, QuotaLimits>;

/// The metadata record that sets or removes one limit of an entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientQuota {
    pub entity: QuotaEntity,
    pub key: QuotaKey,
    pub value: Option<QuotaValue>,
}

/// Atomic changes to one entity's limits. `None` removes a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    pub limits: Vec<(QuotaKey, Option<QuotaValue>)>,
}

#[doc(hidden)]
pub use crate::compat::in_quota::*;

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(parts: &[(&str, Option<&str>)]) -> Result<QuotaEntity, String> {
        QuotaEntity::from_parts(parts.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned))))
    }

    #[test]
    fn entities_are_validated_and_round_trip() {
        let good: [&[(&str, Option<&str>)]; 5] = [
            &[("user", Some("alice"))],
            &[("client-id", None)],
            &[("user", None), ("client-id", Some("app"))],
            &[("ip", Some("::1"))],
            &[("ip", None)],
        ];
        for parts in good {
            let entity = entity(parts).unwrap();
            let back: Vec<_> = entity.parts().into_iter().map(|(kind, name)| (kind, name.as_deref())).collect();
            assert_eq!(back, parts);
        }
        let bad: [&[(&str, Option<&str>)]; 6] = [
            &[],
            &[("group", Some("g"))],
            &[("user", Some(""))],
            &[("ip", Some("somewhere"))],
            &[("ip", None), ("user", None)],
            &[("ip", None), ("client-id", None)],
        ];
        for parts in bad {
            assert!(entity(parts).is_err(), "{parts:?}");
        }
    }

    #[test]
    fn values_are_positive_and_counts_are_whole() {
        let user = QuotaEntity::User(None);
        for key in QuotaKey::ALL {
            let is_ip = key == QuotaKey::ConnectionCreationRate;
            assert_eq!(QuotaKey::of(&QuotaEntity::Ip(None), key.name()).is_ok(), is_ip);
            assert_eq!(QuotaKey::of(&user, key.name()).is_ok(), !is_ip);
            assert_eq!(key.value(5.0).unwrap().get(), 5.0);
            for bad in [0.0, -1.0, f64::NAN, f64::NEG_INFINITY] {
                assert!(key.value(bad).is_err());
            }
            let fraction = matches!(key, QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate);
            assert_eq!(key.value(0.5).is_ok(), fraction);
        }
        assert!(QuotaKey::of(&user, "bytes").is_err());
        assert!(QuotaKey::ConnectionCreationRate.value(3e9).is_err());
    }
}
