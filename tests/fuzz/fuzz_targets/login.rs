//! No sequence of SASL tokens causes a panic or authenticates without a secret.
//!
//! ```text
//! mechanism:u8 │ token │ 0xff │ token │ 0xff │ …      an empty token starts a new handshake
//! ```
#![no_main]

mod seeds;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use libfuzzer_sys::fuzz_target;
use millrace_metadata::scram::{ScramMechanism, ScramUser, ScramUsers};
use millrace_security::iam::AccessKeys;
use millrace_security::sasl::{
    JwtValidator, KeySet, Mechanism, PlainUsers, SaslConfig, ScramCredentialCache, Secret, Session, credential,
    salted_password,
};

const END: u8 = 0xff;
/// Alice's password, and a time at which her token is valid.
const PASSWORD: &str = "wonder";
const NOW: Duration = Duration::from_secs(1_000_000_600);
/// From `broker/security/src/sasl/oauth/tests.rs`.
const KEYS: &str = "{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"kid\":\"e\",\"x\":\"WXofu7zutDTtedpERKXyWMAskFN_zbuUKrOKjyeaU1I\",\"y\":\"FKq2EVjSN-fkkC9Pw7Ah4PLQfOId3kQkMlpOZ9oJ6s4\"}]}";
const TOKEN: &str = "eyJhbGciOiAiRVMyNTYiLCAia2lkIjogImUifQ.eyJpc3MiOiAiaHR0cHM6Ly9pZHAuZXhhbXBsZSIsICJhdWQiOiBbImthZmthIiwgIm90aGVyIl0sICJzdWIiOiAiYWxpY2UiLCAiaWF0IjogMTAwMDAwMDAwMCwgImV4cCI6IDEwMDAwMDM2MDB9.uIu-vgT7DwwwDrlcLOsBnWTjldP26yYZxOgr5vfMHW49RiiKFNsvIe0wOpvP-aVjEXff0DJ46oyxFpumUAgJFA";
const ACCESS_KEYS: &str =
    "{\"AccessKeys\":[{\"UserName\":\"alice\",\"AccessKeyId\":\"AKIA\",\"SecretAccessKey\":\"wonder\"}]}";
/// An AWS_MSK_IAM request with a wrong signature.
const REQUEST: &str = "{\"version\":\"2020_10_22\",\"host\":\"b\",\"user-agent\":\"a\",\"action\":\"kafka-cluster:Connect\",\"x-amz-algorithm\":\"AWS4-HMAC-SHA256\",\"x-amz-credential\":\"AKIA/20010909/r/kafka-cluster/aws4_request\",\"x-amz-date\":\"20010909T015640Z\",\"x-amz-signedheaders\":\"host\",\"x-amz-expires\":\"900\",\"x-amz-signature\":\"00\"}";

static CONFIG: LazyLock<Arc<SaslConfig>> = LazyLock::new(|| {
    let scram = ScramCredentialCache::new([7; 32]);
    let mut users = ScramUsers::default();
    for mechanism in [ScramMechanism::Sha256, ScramMechanism::Sha512] {
        let salted = salted_password(mechanism, PASSWORD, b"salt", 4096);
        let credential = credential(mechanism, &salted, b"salt", 4096);
        users.set(&ScramUser { name: "alice".to_owned(), mechanism, credential });
    }
    scram.update(&users);
    let tokens = JwtValidator {
        keys: Some(KeySet::read(KEYS).expect("valid keys")),
        issuer: None,
        audiences: vec!["kafka".to_owned()],
        allows_unverified_audience: false,
        user_claim: "sub".to_owned(),
        skew: Duration::ZERO,
    };
    Arc::new(SaslConfig {
        mechanisms: Mechanism::ALL.to_vec(),
        plain: PlainUsers::new([("alice".to_owned(), Secret::new(PASSWORD))]),
        scram: Arc::new(scram),
        lifetimes: BTreeMap::new(),
        tokens: Some(Arc::new(tokens)),
        access_keys: Some(Arc::new(AccessKeys::read(ACCESS_KEYS).expect("valid keys"))),
        clock: || NOW,
    })
});

/// Well-formed exchanges, as far as they can go without a password.
fn seed_corpus() {
    let bearer = format!("n,,\u{1}auth=Bearer {TOKEN}\u{1}\u{1}");
    let tokens = ["\0alice\0secret", "alice\0alice\0secret", "n,a=alice,n=alice,r=abc,e=1", &bearer, "\u{1}", REQUEST];
    let number = |at: usize| u8::try_from(at).expect("fewer than 256 mechanisms");
    let all =
        (0..Mechanism::ALL.len()).flat_map(|at| tokens.map(|token| [&[number(at)][..], token.as_bytes()].concat()));
    let two = [&[1][..], b"n,,n=alice,r=abc", &[END], b"c=biws,r=abcserver,p=AAAA"].concat();
    seeds::write(all.chain([two]));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let [mechanism, tokens @ ..] = input else { return };
    let mechanism = Mechanism::ALL[usize::from(*mechanism) % Mechanism::ALL.len()];
    let mut session = Session::new(CONFIG.clone());
    let now = Instant::now();
    let begin = |session: &mut Session| session.handshake(mechanism.name(), true, now, "server".to_owned());
    let _ = begin(&mut session);
    for token in tokens.split(|byte| *byte == END) {
        if token.is_empty() {
            let _ = begin(&mut session);
            continue;
        }
        let contains = |secret: &str| token.windows(secret.len()).any(|part| part == secret.as_bytes());
        if let Ok(progress) = session.token(token, now)
            && let Some(user) = progress.user
        {
            assert!(user.name() == "alice" && (contains(PASSWORD) || contains(TOKEN)), "{user} authenticated without a secret");
        }
    }
});
