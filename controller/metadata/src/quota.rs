//! Client quotas as facts: who may use how much (KIP-13, 124, 546, 599, 612). Entities, keys and checks are those of
//! `ClientQuotaControlManager`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The name of a user, client or address; `None` stands for all those that have no quota of their own.
pub type Who = Option<String>;

/// Kafka's names for the kinds of entities.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// Whom a quota is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaEntity {
    User(Who),
    Client(Who),
    UserClient { user: Who, client: Who },
    Ip(Who),
}

impl QuotaEntity {
    /// The entity of these kinds and names; of a kind that is given twice the last name counts.
    ///
    /// # Errors
    /// Why there is no such entity.
    pub fn from_parts(parts: impl IntoIterator<Item = (String, Who)>) -> Result<QuotaEntity, String> {
        let parts: BTreeMap<String, Who> = parts.into_iter().collect();
        for (kind, name) in &parts {
            if ![USER, CLIENT_ID, IP].contains(&&**kind) {
                return Err(format!(
                    "There are no quotas for {kind:?}; there are some for {USER}, {CLIENT_ID} and {IP}."
                ));
            }
            if name.as_ref().is_some_and(String::is_empty) {
                return Err(format!("The {kind} has an empty name; none at all stands for the default."));
            }
        }
        let part = |kind: &str| parts.get(kind).cloned();
        match (part(USER), part(CLIENT_ID), part(IP)) {
            (Some(user), Some(client), None) => Ok(QuotaEntity::UserClient { user, client }),
            (Some(user), None, None) => Ok(QuotaEntity::User(user)),
            (None, Some(client), None) => Ok(QuotaEntity::Client(client)),
            (None, None, Some(ip)) => match &ip {
                Some(text) if text.parse::<IpAddr>().is_err() => {
                    Err(format!("{text} is not an IP address; names of hosts are not looked up."))
                }
                _ => Ok(QuotaEntity::Ip(ip)),
            },
            (None, None, None) => Err("The quota is for nobody: the entity is empty.".to_owned()),
            (_, _, Some(_)) => Err("An address cannot be combined with a user or a client id.".to_owned()),
        }
    }

    /// Kinds and names.
    pub fn parts(&self) -> Vec<(&'static str, &Who)> {
        match self {
            QuotaEntity::User(user) => vec![(USER, user)],
            QuotaEntity::Client(client) => vec![(CLIENT_ID, client)],
            QuotaEntity::UserClient { user, client } => vec![(USER, user), (CLIENT_ID, client)],
            QuotaEntity::Ip(ip) => vec![(IP, ip)],
        }
    }
}

/// What is limited (`QuotaConfig`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// Bytes of Produce requests a second.
    ProducerByteRate,
    /// Bytes of fetched records a second.
    ConsumerByteRate,
    /// Time of handlers, in percent of one thread.
    RequestPercentage,
    /// Partitions created and deleted a second.
    ControllerMutationRate,
    /// New connections a second, of one address.
    ConnectionCreationRate,
}

impl QuotaKey {
    pub const ALL: [QuotaKey; 5] = [
        QuotaKey::ProducerByteRate,
        QuotaKey::ConsumerByteRate,
        QuotaKey::RequestPercentage,
        QuotaKey::ControllerMutationRate,
        QuotaKey::ConnectionCreationRate,
    ];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            QuotaKey::ProducerByteRate => "producer_byte_rate",
            QuotaKey::ConsumerByteRate => "consumer_byte_rate",
            QuotaKey::RequestPercentage => "request_percentage",
            QuotaKey::ControllerMutationRate => "controller_mutation_rate",
            QuotaKey::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// The key of this name that the entity can have.
    ///
    /// # Errors
    /// That there is none.
    pub fn of(entity: &QuotaEntity, name: &str) -> Result<QuotaKey, String> {
        let of_ip = matches!(entity, QuotaEntity::Ip(_));
        let possible = || QuotaKey::ALL.into_iter().filter(|key| (*key == QuotaKey::ConnectionCreationRate) == of_ip);
        possible().find(|key| key.name() == name).ok_or_else(|| {
            let entity = entity.parts().iter().map(|(kind, _)| *kind).collect::<Vec<_>>().join(" and ");
            let names = possible().map(|key| key.name()).collect::<Vec<_>>().join(", ");
            format!("There is no quota {name} for {entity}, only {names}.")
        })
    }

    /// The value, if the quota can have it.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn value(self, value: f64) -> Result<QuotaValue, String> {
        /// How far a whole number may be from one.
        const FRACTION: f64 = 1e-6;
        let name = self.name();
        let (whole, most) = match self {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => (true, i64::MAX as f64),
            QuotaKey::ConnectionCreationRate => (true, f64::from(i32::MAX)),
            QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => (false, f64::INFINITY),
        };
        // Not a number is not greater either.
        if value.is_nan() || value <= 0.0 {
            return Err(format!("{name}={value}: must be greater than 0; remove the quota to have no limit."));
        }
        if value > most {
            return Err(format!("{name}={value}: must be at most {most}."));
        }
        if whole && (value - value.round()).abs() > FRACTION {
            return Err(format!("{name}={value}: must be a whole number."));
        }
        Ok(QuotaValue(value))
    }
}

/// A limit, greater than 0; what it counts is said at [`QuotaKey`].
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

    /// What is set.
    pub fn iter(&self) -> impl Iterator<Item = (QuotaKey, QuotaValue)> {
        let limits = *self;
        QuotaKey::ALL.into_iter().filter_map(move |key| Some((key, limits.get(key)?)))
    }
}

/// Entities that have quotas, sorted.
pub type Quotas = BTreeMap<Arc<QuotaEntity>, QuotaLimits>;

/// One limit of an entity that is set, or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientQuota {
    pub entity: QuotaEntity,
    pub key: QuotaKey,
    pub value: Option<QuotaValue>,
}

/// Changes of one entity's limits, done together; `None` removes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    pub limits: Vec<(QuotaKey, Option<QuotaValue>)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(parts: &[(&str, Option<&str>)]) -> Result<QuotaEntity, String> {
        QuotaEntity::from_parts(parts.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned))))
    }

    #[test]
    fn entities_are_kafkas_and_come_back() {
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
    fn values_are_positive_and_whole_where_they_count_something_whole() {
        let user = QuotaEntity::User(None);
        for key in QuotaKey::ALL {
            let of_ip = key == QuotaKey::ConnectionCreationRate;
            assert_eq!(QuotaKey::of(&QuotaEntity::Ip(None), key.name()).is_ok(), of_ip);
            assert_eq!(QuotaKey::of(&user, key.name()).is_ok(), !of_ip);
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
