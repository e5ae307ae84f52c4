//! Requests signed by real Amazon MSK clients.

use std::sync::atomic::{AtomicU64, Ordering};

use proptest::prelude::*;
use serde_json::Value;

use super::*;

/// From `software.amazon.msk:aws-msk-iam-auth` 2.3.6.
const JAVA: &str = r#"{"x-amz-date":"20261217T171132Z","x-amz-signedheaders":"host","x-amz-signature":"ed118d203307a1a91a52b039eea626b9aaaf19bac56c046a12f7ad6194a1c794","host":"localhost","action":"kafka-cluster:Connect","x-amz-expires":"900","version":"2020_10_22","x-amz-algorithm":"AWS4-HMAC-SHA256","x-amz-credential":"AKIAALICE/20261217/eu-west-1/kafka-cluster/aws4_request","user-agent":"aws-msk-iam-auth/2.3.6"}"#;
/// From franz-go 1.22.2, with a session token.
const FRANZ: &str = r#"{"action":"kafka-cluster:Connect","host":"127.0.0.1","user-agent":"franz-go/go1.26.8","version":"2020_10_22","x-amz-algorithm":"AWS4-HMAC-SHA256","x-amz-credential":"AKIAALICE/20261217/eu-west-1/kafka-cluster/aws4_request","x-amz-date":"20261217T165015Z","x-amz-expires":"300","x-amz-security-token":"a/b+c= d","x-amz-signature":"ff7aa9fc18d1b279e269768cb14c18bebedcded2f71ab3102a0698f9c09caf33","x-amz-signedheaders":"host"}"#;
/// OAUTHBEARER tokens from `aws-msk-iam-sasl-signer-python` 1.0.2, with a session token, and from `-js` 1.0.3.
const BEARERS: [&str; 2] = [
    "aHR0cHM6Ly9rYWZrYS5ldS13ZXN0LTEuYW1hem9uYXdzLmNvbS8_QWN0aW9uPWthZmthLWNsdXN0ZXIlM0FDb25uZWN0JlgtQW16LUFsZ29yaXRobT1BV1M0LUhNQUMtU0hBMjU2JlgtQW16LUNyZWRlbnRpYWw9QUtJQUFMSUNFJTJGMjAyNjEyMTclMkZldS13ZXN0LTElMkZrYWZrYS1jbHVzdGVyJTJGYXdzNF9yZXF1ZXN0JlgtQW16LURhdGU9MjAyNjEyMTdUMjEyNDE2WiZYLUFtei1FeHBpcmVzPTkwMCZYLUFtei1TaWduZWRIZWFkZXJzPWhvc3QmWC1BbXotU2VjdXJpdHktVG9rZW49YSUyRmIlMkJjJTNEJTIwZCZYLUFtei1TaWduYXR1cmU9MWE1NTJkZGIxNzQ3ZmFiNTk3MDFiZWJlM2FhOTU4Y2MzNDdmYWFmMWVhMzc5MzJkZjAwY2NlYTAyZjY2NDVhZiZVc2VyLUFnZW50PWF3cy1tc2staWFtLXNhc2wtc2lnbmVyLXB5dGhvbiUyRjEuMC4y",
    "aHR0cHM6Ly9rYWZrYS5ldS13ZXN0LTEuYW1hem9uYXdzLmNvbS8_QWN0aW9uPWthZmthLWNsdXN0ZXIlM0FDb25uZWN0JlVzZXItQWdlbnQ9YXdzLW1zay1pYW0tc2FzbC1zaWduZXItanMlMkYxLjAuMyZYLUFtei1BbGdvcml0aG09QVdTNC1ITUFDLVNIQTI1NiZYLUFtei1DcmVkZW50aWFsPUFLSUFBTElDRSUyRjIwMjYxMjE3JTJGZXUtd2VzdC0xJTJGa2Fma2EtY2x1c3RlciUyRmF3czRfcmVxdWVzdCZYLUFtei1EYXRlPTIwMjYxMjE3VDIxMjQxNlomWC1BbXotRXhwaXJlcz05MDAmWC1BbXotU2lnbmF0dXJlPWZlMmM1NTA4NGRmZTRiMzA5YTk5MTIzMGNmZTEwNmM2YjIxNjNlYTlkN2U0NTRiMjNlODVkYWNiZTcwNDg2MGImWC1BbXotU2lnbmVkSGVhZGVycz1ob3N0",
];
const KEYS: &str = r#"{"AccessKeys": [
    {"UserName": "alice", "AccessKeyId": "AKIAALICE", "SecretAccessKey": "wonder/land+"},
    {"UserName": "bob", "AccessKeyId": "AKIABOB", "SecretAccessKey": "builder"}]}"#;

fn keys(text: &str) -> Arc<AccessKeys> {
    Arc::new(AccessKeys::read(text).unwrap())
}

/// The request's signing time plus `seconds`.
fn after(token: &str, seconds: i64) -> Duration {
    let request = Request::read(token.as_bytes()).unwrap();
    Duration::from_secs(request.signed_at.as_secs().checked_add_signed(seconds).unwrap())
}

fn server(text: &str) -> IamServer {
    IamServer::new(keys(text), Duration::default, "7".to_owned())
}

fn authenticate(token: &str, now: Duration) -> Result<Step, Failure> {
    server(KEYS).check(token.as_bytes(), now)
}

fn with(token: &str, field: &str, value: &str) -> String {
    let mut fields: Value = serde_json::from_str(token).unwrap();
    assert_ne!(fields[field], value);
    fields[field] = value.into();
    fields.to_string()
}

#[test]
fn real_clients_authenticate() {
    for token in [JAVA, FRANZ] {
        let last = br#"{"request-id":"7","version":"2020_10_22"}"#.to_vec();
        let done = Step::Done { last, user: Principal::iam("alice"), lifetime: None };
        assert_eq!(authenticate(token, after(token, 0)), Ok(done));
    }
}

#[test]
fn presigned_urls_authenticate_as_bearer_tokens() {
    for token in BEARERS {
        let signed_at = Request::read_url(token).unwrap().signed_at;
        let verify = |keys: &str, token: &str, at| {
            verify_bearer(&Arc::new(AccessKeys::read(keys).unwrap()), token, at).map(|key| Principal::iam(key.user()))
        };
        assert_eq!(verify(KEYS, token, signed_at), Ok(Principal::iam("alice")));
        assert!(verify(KEYS, token, signed_at + Duration::from_secs(900)).is_err());
        assert!(verify(&KEYS.replace("land", "lands"), token, signed_at).is_err());
        for other in ["", "e30", &token[8..], &format!("{token}JkhPU1Q9eA"), &token.replace('h', "é")] {
            assert!(verify(KEYS, other, signed_at).is_err(), "{other}");
        }
    }
}

#[test]
fn request_is_accepted_only_within_its_validity() {
    for token in [JAVA, FRANZ] {
        let fields: Value = serde_json::from_str(token).unwrap();
        let validity: i64 = fields["x-amz-expires"].as_str().unwrap().parse().unwrap();
        for (seconds, good) in [(-301, false), (-300, true), (validity - 1, true), (validity, false)] {
            let result = authenticate(token, after(token, seconds));
            assert_eq!(result.is_ok(), good, "{seconds}");
            // The expiry error does not depend on the signature.
            let unknown = authenticate(&with(token, "x-amz-signature", "0"), after(token, seconds));
            assert_eq!(unknown == result, !good, "{seconds}");
        }
    }
}

#[test]
fn validity_is_capped() {
    let token = with(FRANZ, "x-amz-expires", "604800");
    let client_message = |seconds| authenticate(&token, after(FRANZ, seconds)).unwrap_err().client_message;
    assert!(client_message(899).is_none() && client_message(900).is_some());
}

#[test]
fn tampered_request_fails_like_an_unknown_key() {
    let fields: Value = serde_json::from_str(FRANZ).unwrap();
    let credential = fields["x-amz-credential"].as_str().unwrap();
    let signature = fields["x-amz-signature"].as_str().unwrap();
    let refused = |field: &str, value: &str| {
        let failure = authenticate(&with(FRANZ, field, value), after(FRANZ, 1)).unwrap_err();
        (failure.client_message, failure.reason)
    };
    let unknown = refused("x-amz-credential", &credential.replace("AKIAALICE", "AKIANOBODY"));
    assert_eq!(unknown.0, None);
    for (field, value) in [
        ("x-amz-credential", credential.replace("AKIAALICE", "AKIABOB")),
        ("x-amz-credential", credential.replace("eu-west-1", "eu-west-2")),
        ("host", "elsewhere".to_owned()),
        ("x-amz-expires", "301".to_owned()),
        ("x-amz-security-token", "other".to_owned()),
        ("x-amz-signature", signature.to_uppercase()),
        ("x-amz-signature", String::new()),
    ] {
        assert_eq!(refused(field, &value), unknown, "{field}");
    }
    // The user agent is not signed.
    assert!(authenticate(&with(FRANZ, "user-agent", "x"), after(FRANZ, 1)).is_ok());
}

#[test]
fn hosts_and_policies_can_reject_clients() {
    let refused = |more: &str| {
        let mut server = server(&KEYS.replacen('{', &format!("{{{more}, "), 1));
        server.check(FRANZ.as_bytes(), after(FRANZ, 1)).err().and_then(|f| f.client_message)
    };
    assert!(refused("\"Hosts\": [\"*.example.com\"]").unwrap().contains("does not belong to this cluster"));
    assert_eq!(refused("\"Hosts\": [\"*.example.com\", \"127.0.0.?\"]"), None);
    let cluster = "\"ClusterArn\": \"arn:aws:kafka:r:a:cluster/n/i\"";
    let key = "{\"UserName\": \"alice\", \"AccessKeyId\": \"old\", \"SecretAccessKey\": \"s\", \"PolicyDocument\": {\"Statement\": []}}";
    let text = KEYS.replacen('{', &format!("{{{cluster}, "), 1).replacen('[', &format!("[{key}, "), 1);
    let failure = server(&text).check(FRANZ.as_bytes(), after(FRANZ, 1)).unwrap_err();
    assert!(failure.client_message.unwrap().contains("kafka-cluster:Connect"));
}

#[test]
fn exchange_takes_one_token_with_exactly_the_known_fields() {
    let (mut server, now) = (server(KEYS), after(FRANZ, 1));
    assert!(server.check(b"{}", now).is_err() && server.check(FRANZ.as_bytes(), now).is_err());
    let fields: Value = serde_json::from_str(JAVA).unwrap();
    for name in fields.as_object().unwrap().keys() {
        let mut lacking = fields.clone();
        lacking.as_object_mut().unwrap().remove(name);
        assert!(Request::read(lacking.to_string().as_bytes()).is_err(), "{name}");
        for value in [Value::Null, 1.into(), "".into(), "\n".into()] {
            let mut other = fields.clone();
            other[name] = value;
            let read = Request::read(other.to_string().as_bytes());
            assert!(read.is_err() || ["user-agent", "x-amz-signature"].contains(&name.as_str()), "{name}");
        }
    }
    assert!(Request::read(with(JAVA, "x-amz-content-sha256", "x").as_bytes()).is_err());
    let date = fields["x-amz-date"].as_str().unwrap();
    for other in ["20261341T000000Z", "20261217", &date.replace('T', " "), &date.to_lowercase(), "99999999T999999Z"] {
        assert!(Request::read(with(JAVA, "x-amz-date", other).as_bytes()).is_err(), "{other}");
    }
}

#[test]
fn expiry_is_checked_when_the_token_arrives() {
    static NOW: AtomicU64 = AtomicU64::new(0);
    let set_clock = |at: Duration| NOW.store(at.as_secs(), Ordering::Relaxed);
    let begin = || IamServer::new(keys(KEYS), || Duration::from_secs(NOW.load(Ordering::Relaxed)), String::new());
    set_clock(after(FRANZ, 1));
    let (mut soon, mut late) = (begin(), begin());
    assert!(soon.step(FRANZ.as_bytes()).is_ok());
    set_clock(after(FRANZ, 301));
    assert!(late.step(FRANZ.as_bytes()).is_err());
}

/// Mutations of a valid token reach deeper than random bytes.
fn mutated() -> impl Strategy<Value = Vec<u8>> {
    (any::<prop::sample::Index>(), any::<Vec<u8>>(), 0usize..8).prop_map(|(at, new, gone)| {
        let mut token = JAVA.as_bytes().to_vec();
        let at = at.index(token.len());
        token.splice(at..(at + gone).min(JAVA.len()), new);
        token
    })
}

proptest! {
    #[test]
    fn arbitrary_tokens_never_panic(noise in any::<Vec<u8>>(), mutated in mutated()) {
        for token in [noise, mutated] {
            if let Ok(request) = Request::read(&token) {
                request.string_to_sign();
            }
            let _ = server(KEYS).check(&token, after(JAVA, 1));
            let _ = Request::read_url(&String::from_utf8_lossy(&token));
        }
    }
}

#[test]
fn own_signature_equals_that_of_amazons_library_and_urls_need_no_path() {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;

    use crate::sasl::{Mechanism, Secret};

    let (secret, region) = (Secret::new("wonder/land+"), "eu-west-1".to_owned());
    let (alice, now) =
        (AwsCredentials { key_id: "AKIAALICE".into(), secret, session_token: None, region }, after(JAVA, 0));
    let signature = |token: &str| Request::read(token.as_bytes()).unwrap().signature;
    assert_eq!(signature(alice.token(Mechanism::AwsMskIam, "localhost", now).unwrap().expose()), signature(JAVA));
    let url = BASE64.decode(alice.token(Mechanism::OauthBearer, "", now).unwrap().expose()).unwrap();
    let without_path = String::from_utf8(url).unwrap().replace("/?", "?");
    assert!(verify_bearer(&keys(KEYS), &BASE64.encode(without_path), now).is_ok());
}
