//! Altering SCRAM credentials.

use millrace_metadata::command::{ScramDeletion, ScramUpsertion};
use millrace_metadata::features::{LEGACY_TABLE, MILLRACE_VERSION, USERS_AND_QUOTAS};
use millrace_metadata::limits::{SCRAM_PER_REQUEST_MAX, SCRAM_TEXT_MAX, SCRAM_USERS_MAX};
use millrace_metadata::scram::{ScramCredential, ScramMechanism, ScramUser};
use millrace_metadata::{Command, ErrorCode, Image, Record, Reply};

use super::{Cluster, code};
use crate::snapshot_records;

const SHA_512: i8 = ScramMechanism::Sha512 as i8;

pub(super) fn user(name: &str, iterations: i32) -> ScramUpsertion {
    let credential = ScramCredential { salt: [1].into(), stored_key: [2].into(), server_key: [3].into(), iterations };
    ScramUpsertion { name: name.to_owned(), mechanism: SHA_512, credential }
}

pub(super) fn deletion(name: &str) -> ScramDeletion {
    ScramDeletion { name: name.to_owned(), mechanism: SHA_512 }
}

fn alter(
    cluster: &mut Cluster,
    deletions: Vec<ScramDeletion>,
    upsertions: Vec<ScramUpsertion>,
) -> Vec<(String, Option<ErrorCode>)> {
    let Reply::AlterScram(results) = cluster.run(&Command::AlterScram { deletions, upsertions }) else {
        panic!("wrong reply")
    };
    results.into_iter().map(|(name, result)| (name, code(result))).collect()
}

fn named(results: &[(&str, Option<ErrorCode>)]) -> Vec<(String, Option<ErrorCode>)> {
    results.iter().map(|(name, code)| ((*name).to_owned(), *code)).collect()
}

#[test]
fn each_user_is_changed_once_or_not_at_all() {
    let mut cluster = Cluster::empty();
    let added = alter(&mut cluster, vec![], vec![user("alice", 4096), user("bob", 8192), user("carol", 4096)]);
    assert_eq!(added, named(&[("alice", None), ("bob", None), ("carol", None)]));
    let twice = Some(ErrorCode::DuplicateResource);
    let mixed = alter(
        &mut cluster,
        vec![deletion("alice"), deletion("bob"), deletion("nobody")],
        vec![user("bob", 4096), user("dave", 4096), user("dave", 4096), user("nobody", 4096)],
    );
    let missing = Some(ErrorCode::ResourceNotFound);
    assert_eq!(mixed, named(&[("alice", None), ("bob", twice), ("dave", twice), ("nobody", missing)]));
    let left: Vec<&String> = cluster.image.scram().iter().map(|(name, _)| name).collect();
    assert_eq!(left, ["bob", "carol"]);
    assert_eq!(cluster.image.scram().credential("bob", ScramMechanism::Sha512).unwrap().iterations, 8192);
}

#[test]
fn invalid_credentials_are_rejected() {
    let mut cluster = Cluster::empty();
    let unknown = ScramUpsertion { mechanism: 3, ..user("m", 4096) };
    let salt = |salt: Vec<u8>| ScramCredential { salt: salt.into(), ..user("", 4096).credential };
    let long = "n".repeat(SCRAM_TEXT_MAX + 1);
    let results = alter(
        &mut cluster,
        vec![],
        vec![
            user("", 4096),
            user("few", 4095),
            unknown,
            user("many", 16_385),
            user(&long, 4096),
            ScramUpsertion { credential: salt(vec![]), ..user("s0", 0) },
            ScramUpsertion { credential: salt(vec![0; SCRAM_TEXT_MAX + 1]), ..user("s1", 0) },
        ],
    );
    let (bad, mechanism) = (Some(ErrorCode::UnacceptableCredential), Some(ErrorCode::UnsupportedSaslMechanism));
    let all = [("", bad), ("few", bad), ("m", mechanism), ("many", bad), (&*long, bad), ("s0", bad), ("s1", bad)];
    assert_eq!(results, named(&all));
    assert!(cluster.log.is_empty());
    let many = (0..=SCRAM_PER_REQUEST_MAX).map(|i| user(&i.to_string(), 4096)).collect();
    assert!(alter(&mut cluster, vec![], many).iter().all(|(_, code)| *code == Some(ErrorCode::PolicyViolation)));
}

#[test]
fn users_can_change_at_the_user_limit() {
    let mut cluster = Cluster::empty();
    for i in 0..SCRAM_USERS_MAX {
        let ScramUpsertion { name, credential, .. } = user(&i.to_string(), 4096);
        let mechanism = ScramMechanism::Sha512;
        cluster.image.apply(&Record::ScramUser(Box::new(ScramUser { name, mechanism, credential })));
    }
    let full = Some(ErrorCode::PolicyViolation);
    assert_eq!(alter(&mut cluster, vec![], vec![user("alice", 4096)]), named(&[("alice", full)]));
    assert_eq!(alter(&mut cluster, vec![deletion("7")], vec![user("8", 8192)]), named(&[("7", None), ("8", None)]));
    assert_eq!(alter(&mut cluster, vec![], vec![user("alice", 4096)]), named(&[("alice", None)]));
}

#[test]
fn decoy_is_generated_once() {
    let mut cluster = Cluster::empty();
    alter(&mut cluster, vec![], vec![user("alice", 4096)]);
    let decoy = cluster.image.scram().decoy;
    assert!(decoy.is_some());
    alter(&mut cluster, vec![deletion("alice")], vec![]);
    alter(&mut cluster, vec![], vec![user("bob", 4096)]);
    assert_eq!(cluster.image.scram().decoy, decoy);
    let mut copy = Image::at(cluster.image.index, cluster.image.term);
    snapshot_records(&cluster.image).for_each(|record| copy.apply(&record));
    assert_eq!(copy, cluster.image);
}

#[test]
fn scram_users_require_their_feature_level() {
    let mut cluster = Cluster::bootstrapped(LEGACY_TABLE);
    let command = Command::AlterScram { deletions: vec![], upsertions: vec![user("alice", 4096)] };
    let Reply::AlterScram(mut results) = cluster.run(&command) else { panic!("wrong reply") };
    let refused = results.remove(0).1.unwrap_err();
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(refused.message.contains(&format!("{MILLRACE_VERSION} at level {USERS_AND_QUOTAS}")));
}
