use millrace_security::sasl::{Mechanism, PlainUsers, Secret};

use super::*;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const LISTENERS: &str = "listeners=SASL_PLAINTEXT://localhost:9092,PLAINTEXT://localhost:9094";

fn build(overrides: &[&str]) -> Result<std::sync::Arc<BrokerConfig>, String> {
    let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
    let settings = Settings::load(None, std::iter::empty(), &overrides).map_err(|error| error.to_string())?;
    LiveConfig::new(settings).map(|live| live.current()).map_err(|error| error.to_string())
}

fn error(overrides: &[&str]) -> String {
    build(&[&[LISTENERS], overrides].concat()).unwrap_err()
}

#[test]
fn each_listener_has_its_mechanisms_users_and_sessions() {
    let users = format!("listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_alice=\"wonder\";");
    let config = build(&[
        LISTENERS,
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        "connections.max.reauth.ms=5000",
        "listener.name.sasl_plaintext.scram-sha-512.connections.max.reauth.ms=0",
        &users,
    ])
    .unwrap();
    let scram = Mechanism::from_name("SCRAM-SHA-512").unwrap();
    let listener = SaslListener {
        mechanisms: vec![Mechanism::Plain, scram],
        plain: PlainUsers::new([("alice".to_owned(), Secret::new("wonder"))]),
        lifetimes: [(Mechanism::Plain, 5000)].into(),
        tokens: None,
    };
    assert_eq!(config.sasl.listeners, [("SASL_PLAINTEXT".to_owned(), listener)].into());
    // A single node has no peer to authenticate to.
    assert_eq!(config.sasl.inter_broker, None);
    assert!(!format!("{config:?}").contains("wonder"));
}

#[test]
fn errors_name_missing_or_unsupported_settings() {
    assert!(error(&[]).contains("GSSAPI is not available"));
    assert!(error(&["sasl.enabled.mechanisms=PLAIN"]).contains("listener.name.sasl_plaintext.plain.sasl.jaas.config"));
    let module = format!("listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config={PLAIN} user_a=\"hush\";");
    let message = error(&["sasl.enabled.mechanisms=SCRAM-SHA-512", &module]);
    assert!(message.contains("does not support SCRAM-SHA-512") && !message.contains("hush"), "{message}");
    let class = "listener.name.sasl_plaintext.scram-sha-512.sasl.server.callback.handler.class=com.example.Ldap";
    assert!(error(&["sasl.enabled.mechanisms=SCRAM-SHA-512", class]).contains("classes cannot be loaded"));
    assert!(error(&["connections.max.idle.ms=50", "sasl.enabled.mechanisms=SCRAM-SHA-512"]).contains("must be less"));
    let controllers = [
        "controller.listener.names=C",
        "listeners=PLAINTEXT://:1,C://:2",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:SASL_PLAINTEXT",
    ];
    assert!(build(&controllers).unwrap_err().contains("sasl.mechanism.controller.protocol"));
}

#[test]
fn access_keys_come_from_a_file() {
    let enabled = "sasl.enabled.mechanisms=AWS_MSK_IAM";
    assert!(error(&[enabled]).contains("name a file with them in sasl.aws.msk.iam.keys.location"));
    let keys = "sasl.aws.msk.iam.keys.location=/etc/keys.json";
    let module = "sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;";
    let config = build(&[LISTENERS, enabled, keys, module]).unwrap();
    assert_eq!(config.sasl.access_keys.as_deref(), Some(std::path::Path::new("/etc/keys.json")));
    // Tokens signed with access keys need no JWKS.
    let config = build(&[LISTENERS, "sasl.enabled.mechanisms=AWS_MSK_IAM,OAUTHBEARER", keys]).unwrap();
    assert_eq!(config.sasl.listeners["SASL_PLAINTEXT"].tokens, None);
}

#[test]
fn multi_node_clusters_need_inter_broker_credentials() {
    let others = [
        "process.roles=broker",
        "controller.listener.names=C",
        "controller.quorum.bootstrap.servers=a:1",
        LISTENERS,
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
    ];
    assert!(build(&others).is_ok(), "the inter-broker listener has no SASL");
    let with = |more: &[&str]| build(&[&others[..], &["security.inter.broker.protocol=SASL_PLAINTEXT"], more].concat());
    assert!(with(&[]).unwrap_err().contains("sasl.mechanism.inter.broker.protocol=GSSAPI"));
    let scram = "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512";
    assert!(with(&[scram]).unwrap_err().contains("add username and password to"));
    let jaas = format!("sasl.jaas.config={SCRAM} username=\"broker\" password=\"us\";");
    let config = with(&[scram, &jaas]).unwrap();
    let (_, own) = config.sasl.inter_broker.clone().unwrap();
    assert_eq!((own.user.as_str(), own.password.expose()), ("broker", "us"));
}

#[test]
fn tokens_must_be_signed_by_default() {
    let oauth = "sasl.enabled.mechanisms=OAUTHBEARER";
    let handler = "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=org.apache.kafka.common.security.oauthbearer";
    let unsecured = format!("{handler}.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler");
    assert!(error(&[oauth]).contains("no keys for its tokens"));
    for bad in ["keys.json", "ftp://idp/keys", "file:keys.json", "https:///keys", "https://me:secret@idp/keys"] {
        let message = error(&[oauth, &format!("sasl.oauthbearer.jwks.endpoint.url={bad}")]);
        assert!(message.contains("write it as https://"), "{message}");
    }
    assert!(error(&[oauth, "sasl.oauthbearer.jwks.endpoint.refresh.ms=999"]).contains("at least 1000"));
    let keys = "sasl.oauthbearer.jwks.endpoint.url=file:///etc/keys.json";
    assert!(error(&[oauth, keys, &unsecured]).contains("remove one"));
    let tokens = |more: &[&str]| {
        let config = build(&[&[LISTENERS, oauth], more].concat()).unwrap();
        config.sasl.listeners["SASL_PLAINTEXT"].tokens.clone().unwrap()
    };
    assert_eq!(tokens(&[&unsecured]).keys, None);
    let signed = format!("{handler}.OAuthBearerValidatorCallbackHandler");
    let own = "listener.name.sasl_plaintext.sasl.oauthbearer.expected.issuer=us";
    let got = tokens(&[keys, &signed, own, "sasl.oauthbearer.expected.audience=a,b"]);
    assert_eq!(
        (got.keys.unwrap().location, got.issuer.as_deref()),
        (JwksLocation::File("/etc/keys.json".into()), Some("us"))
    );
    assert_eq!((got.audiences.len(), got.user_claim.as_str(), got.skew_seconds), (2, "sub", 30));
}

#[test]
fn unverified_issuers_and_audiences_follow_their_settings() {
    let signed = ["sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url=file:///etc/keys.json"];
    let allows_any_audience = |more: &[&str]| {
        let config = build(&[&[LISTENERS], &signed[..], more].concat()).unwrap();
        config.sasl.listeners["SASL_PLAINTEXT"].tokens.as_ref().unwrap().allows_unverified_audience
    };
    let strict = "sasl.oauthbearer.allow.unverified.issuer=false";

    assert!(error(&[&signed[..], &[strict]].concat()).contains("set sasl.oauthbearer.expected.issuer"));
    assert!(!allows_any_audience(&[strict, "sasl.oauthbearer.expected.issuer=us"]));
    assert!(allows_any_audience(&["listener.name.sasl_plaintext.sasl.oauthbearer.allow.unverified.audience=true"]));
}

#[test]
fn jwks_endpoint_has_its_own_timeouts_and_truststore() {
    let prefix = "listener.name.sasl_plaintext.oauthbearer.sasl";
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let of_mechanism = format!("{prefix}.oauthbearer.jwks.endpoint.url=HTTPS://idp:8443/keys?a=b");
    let jaas = format!("{prefix}.jaas.config={module} ssl.truststore.location=\"/ca.pem\";");
    let common = ["sasl.enabled.mechanisms=OAUTHBEARER", "sasl.login.connect.timeout.ms=70", &of_mechanism, &jaas];
    let config = build(&[&[LISTENERS], &common[..]].concat()).unwrap();
    let keys = config.sasl.listeners["SASL_PLAINTEXT"].tokens.clone().unwrap().keys.unwrap();
    assert_eq!((keys.refresh.as_secs(), keys.backoff.as_millis(), keys.backoff_max.as_secs()), (3600, 100, 10));
    let JwksLocation::Server(server) = keys.location else { panic!("{keys:?}") };
    assert_eq!((server.connect_timeout.as_millis(), server.read_timeout.as_secs()), (70, 20));
    assert_eq!((server.url.host(), server.url.port_u16(), server.url.path()), (Some("idp"), Some(8443), "/keys"));
    assert!(server.tls.has_truststore());
    let below_backoff = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=99";
    assert!(error(&[&common[..], &[below_backoff]].concat()).contains("less than"));
}
