//! Resolves which quota applies to a client (`ClientQuotaManager.DefaultQuotaCallback`).

use std::collections::HashMap;
use std::net::IpAddr;

use millrace_metadata::quota::{EntityName, QuotaEntity, QuotaKey, Quotas};

/// A quota and the entity whose connections share it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Resolved<'a> {
    /// Units per second.
    pub rate: f64,
    /// `None`: shared by all users of the client id.
    pub user: Option<&'a str>,
    /// `None`: shared by all client ids of the user.
    pub client: Option<&'a str>,
}

/// The most specific quota for the user and client id. A default quota applies to each user or client id separately.
pub fn find<'a>(quotas: &Quotas, key: QuotaKey, user: &'a str, client: &'a str) -> Option<Resolved<'a>> {
    let by_user: EntityName = Some(user.to_owned());
    let by_client: EntityName = Some(client.to_owned());
    let one = (Some(user), Some(client));
    let all = (Some(user), None);
    let both =
        |user: &EntityName, client: &EntityName| QuotaEntity::UserClient { user: user.clone(), client: client.clone() };

    let ranked = [
        (both(&by_user, &by_client), one),
        (both(&by_user, &None), one),
        (QuotaEntity::User(by_user), all),
        (both(&None, &by_client), one),
        (both(&None, &None), one),
        (QuotaEntity::User(None), all),
        (QuotaEntity::Client(by_client), (None, Some(client))),
        (QuotaEntity::Client(None), (None, Some(client))),
    ];

    ranked.into_iter().find_map(|(entity, (user, client))| {
        let rate = quotas.get(&entity)?.get(key)?.get();
        Some(Resolved { rate, user, client })
    })
}

/// Connection creation quotas, in connections per second.
#[derive(Debug, Default)]
pub struct AddressRates {
    by_ip: HashMap<IpAddr, f64>,
    default: Option<f64>,
}

impl AddressRates {
    pub fn of(quotas: &Quotas) -> Self {
        let mut rates = Self::default();
        for (entity, limits) in quotas {
            let (QuotaEntity::Ip(ip), Some(rate)) = (&**entity, limits.get(QuotaKey::ConnectionCreationRate)) else {
                continue;
            };
            match ip.as_ref().map(|ip| ip.parse::<IpAddr>()) {
                None => rates.default = Some(rate.get()),
                Some(Ok(ip)) => drop(rates.by_ip.insert(ip.to_canonical(), rate.get())),
                // No client can have an unparsable address.
                Some(Err(_)) => {}
            }
        }

        rates
    }

    pub fn is_empty(&self) -> bool {
        self.by_ip.is_empty() && self.default.is_none()
    }

    /// `ip` must be in canonical form.
    pub fn get(&self, ip: IpAddr) -> Option<f64> {
        self.by_ip.get(&ip).copied().or(self.default)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use millrace_metadata::quota::QuotaLimits;

    fn set(quotas: &mut Quotas, entity: QuotaEntity, key: QuotaKey, rate: f64) {
        let mut limits = QuotaLimits::default();
        limits.set(key, Some(key.value(rate).unwrap()));
        quotas.insert(Arc::new(entity), limits);
    }

    #[test]
    fn the_most_specific_quota_wins() {
        let (alice, app) = (|| Some("alice".to_owned()), || Some("app".to_owned()));
        let both = |user, client| QuotaEntity::UserClient { user, client };
        // In ascending order of precedence.
        let ranked = [
            (QuotaEntity::Client(None), (None, Some("app"))),
            (QuotaEntity::Client(app()), (None, Some("app"))),
            (QuotaEntity::User(None), (Some("alice"), None)),
            (both(None, None), (Some("alice"), Some("app"))),
            (both(None, app()), (Some("alice"), Some("app"))),
            (QuotaEntity::User(alice()), (Some("alice"), None)),
            (both(alice(), None), (Some("alice"), Some("app"))),
            (both(alice(), app()), (Some("alice"), Some("app"))),
        ];
        let (mut quotas, key) = (Quotas::new(), QuotaKey::ProducerByteRate);
        assert_eq!(find(&quotas, key, "alice", "app"), None);
        for (at, (entity, (user, client))) in ranked.into_iter().enumerate() {
            let rate = at as f64 + 1.0;
            set(&mut quotas, entity, key, rate);
            assert_eq!(find(&quotas, key, "alice", "app"), Some(Resolved { rate, user, client }));
        }
        assert_eq!(find(&quotas, key, "bob", "other").map(|found| found.rate), Some(4.0));
        assert_eq!(find(&quotas, QuotaKey::ConsumerByteRate, "alice", "app"), None);
    }

    #[test]
    fn ip_addresses_are_canonicalized() {
        let mut quotas = Quotas::new();
        let key = QuotaKey::ConnectionCreationRate;
        set(&mut quotas, QuotaEntity::Ip(Some("::ffff:10.0.0.1".to_owned())), key, 5.0);
        let rates = AddressRates::of(&quotas);
        assert_eq!(rates.get("10.0.0.1".parse().unwrap()), Some(5.0));
        assert_eq!(rates.get("10.0.0.2".parse().unwrap()), None);
        set(&mut quotas, QuotaEntity::Ip(None), key, 7.0);
        assert_eq!(AddressRates::of(&quotas).get("10.0.0.2".parse().unwrap()), Some(7.0));
    }
}
