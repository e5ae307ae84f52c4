use super::*;
use crate::secret::Secret;

const NOW: Duration = Duration::from_secs(1_800_000_000);

fn verify(edit: impl FnOnce(&mut HeaderMap), body: &[u8], now: Duration) -> Result<Principal, SignatureError> {
    let keys = r#"{"AccessKeys": [{"UserName": "ann", "AccessKeyId": "K", "SecretAccessKey": "s"}]}"#;
    let credentials = AwsCredentials {
        key_id: "K".into(),
        secret: Secret::new("s".to_owned()),
        session_token: None,
        region: "r".into(),
    };
    let (method, uri) = (&Method::POST, &Uri::from_static("http://localhost:1/v1/a%3Ab?z=1&a=%20"));
    let mut headers = HeaderMap::new();
    headers.insert("x-amz-target", HeaderValue::from_static("A.Describe"));
    sign((&credentials, "kinesis"), (method, uri), &mut headers, b"{}", NOW).unwrap();
    edit(&mut headers);
    let request = Request { method, uri, headers: &headers, payload_hash: &hash(body) };
    Authorization::parse(&headers)?.verify(&AccessKeys::read(keys).unwrap(), request, now)
}

fn replace(name: &'static str, from: &'static str, to: &'static str) -> impl FnOnce(&mut HeaderMap) {
    move |headers| _ = headers.insert(name, headers[name].to_str().unwrap().replace(from, to).parse().unwrap())
}

#[test]
fn a_signed_request_authenticates_with_host_or_authority() {
    assert_eq!(verify(|_| {}, b"{}", NOW), Ok(Principal::iam("ann")));
    assert_eq!(verify(|headers| _ = headers.remove(HOST), b"{}", NOW), Ok(Principal::iam("ann")));
}

#[test]
fn a_changed_or_old_request_is_refused() {
    use SignatureError::{Expired, Malformed, Mismatch, Missing, UnknownKey};
    assert_eq!(verify(|_| {}, b"{ }", NOW), Err(Mismatch));
    assert_eq!(verify(replace("x-amz-target", "Describe", "Delete"), b"{}", NOW), Err(Mismatch));
    assert_eq!(verify(replace("authorization", "=K/", "=L/"), b"{}", NOW), Err(UnknownKey));
    assert_eq!(verify(|headers| _ = headers.remove(AUTHORIZATION), b"{}", NOW), Err(Missing));
    assert!(matches!(verify(replace("authorization", ";x-amz-target", ""), b"{}", NOW), Err(Malformed(_))));
    for now in [NOW + MAX_CLOCK_SKEW * 2, NOW - MAX_CLOCK_SKEW * 2] {
        assert!(matches!(verify(|_| {}, b"{}", now), Err(Expired(_))));
    }
}
