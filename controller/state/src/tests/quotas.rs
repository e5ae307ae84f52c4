//! Altering client quotas.

use millrace_metadata::features::{LEGACY_TABLE, MILLRACE_VERSION, USERS_AND_QUOTAS};
use millrace_metadata::quota::{QuotaChange, QuotaEntity, QuotaKey};
use millrace_metadata::{ApiError, Command, ErrorCode, Reply};

use super::Cluster;

/// Sets the two rates of a user; `None` removes them.
pub(super) fn change(user: &str, rates: [Option<f64>; 2]) -> QuotaChange {
    let keys = [QuotaKey::ProducerByteRate, QuotaKey::RequestPercentage];
    let limits = keys.into_iter().zip(rates).map(|(key, rate)| (key, rate.map(|rate| key.value(rate).unwrap())));
    QuotaChange { entity: QuotaEntity::User(Some(user.to_owned())), limits: limits.collect() }
}

fn alter(cluster: &mut Cluster, changes: Vec<QuotaChange>, validate_only: bool) -> Vec<Result<(), ApiError>> {
    let command = Command::AlterClientQuotas { changes, validate_only };
    let Reply::AlterClientQuotas(results) = cluster.run(&command) else { panic!("wrong reply") };
    results
}

#[test]
fn only_changed_limits_generate_records() {
    let mut cluster = Cluster::empty();
    let (both, one) = (change("alice", [Some(5.0), Some(0.5)]), change("alice", [Some(5.0), None]));
    assert_eq!(alter(&mut cluster, vec![both.clone()], true), [Ok(())]);
    assert!(cluster.log.is_empty());
    assert_eq!(alter(&mut cluster, vec![both.clone(), both], false), [Ok(()), Ok(())]);
    assert_eq!(cluster.log.len(), 2);
    alter(&mut cluster, vec![one], false);
    assert_eq!(cluster.log.len(), 3);
    let (_, limits) = cluster.image.quotas().first_key_value().unwrap();
    assert_eq!(
        limits.iter().map(|(key, value)| (key, value.get())).collect::<Vec<_>>(),
        [(QuotaKey::ProducerByteRate, 5.0)]
    );
    alter(&mut cluster, vec![change("alice", [None, None]), change("bob", [None, None])], false);
    assert_eq!((cluster.image.quotas().len(), cluster.log.len()), (0, 4));
}

#[test]
fn quotas_require_their_feature_level() {
    let mut cluster = Cluster::bootstrapped(LEGACY_TABLE);
    let refused = alter(&mut cluster, vec![change("alice", [Some(1.0), None])], false).remove(0).unwrap_err();
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(
        refused.message.contains(&format!("{MILLRACE_VERSION} at level {USERS_AND_QUOTAS}")),
        "{}",
        refused.message
    );
}
