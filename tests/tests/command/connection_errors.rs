//! Client settings that do not match the listener: the error states the cause and the remedy.

use millrace_tests::certs::Authority;

use crate::command::listeners::Secured;
use crate::command::{millrace, user};

#[test]
fn connection_errors_state_cause_and_remedy() -> anyhow::Result<()> {
    let at = Secured::start()?;
    let untrusted_ca = Authority::new(&at.dir().join("other"), "stranger");
    let (trust, open) = (at.trust(), at.broker.addr());
    let foreign = format!("ssl.truststore.location={}\n", untrusted_ca.file);
    let client_certificate = format!("{trust}ssl.keystore.location={}\n", untrusted_ca.issue("duke"));
    let paul = |protocol| user(protocol, "PLAIN", ("paul", "p=a,ul"));
    let cases = [
        (
            "a wrong password",
            &at.sasl,
            user("SASL_PLAINTEXT", "PLAIN", ("paul", "hush")),
            ["Invalid username or password", "Correct the user and the password"],
        ),
        (
            "an unknown user",
            &at.sasl,
            user("SASL_PLAINTEXT", "SCRAM-SHA-512", ("bob", "hush")),
            ["SASL_AUTHENTICATION_FAILED", "Correct the user"],
        ),
        ("an untrusted CA", &at.both, paul("SASL_SSL") + &foreign, ["UnknownIssuer", "ssl.truststore.location"]),
        ("the system's CAs", &at.both, paul("SASL_SSL"), ["", "ssl.truststore.location"]),
        (
            "no certificate",
            &at.ssl,
            format!("security.protocol=SSL\n{trust}"),
            ["certificate", "ssl.keystore.location"],
        ),
        (
            "an untrusted client certificate",
            &at.ssl,
            format!("security.protocol=SSL\n{client_certificate}"),
            ["", "trust"],
        ),
        ("plain text to TLS", &at.ssl, String::new(), ["does not respond without TLS", "security.protocol=SSL"]),
        (
            "a password in plain text to TLS",
            &at.both,
            paul("SASL_PLAINTEXT"),
            ["does not respond without TLS", "security.protocol=SASL_SSL"],
        ),
        (
            "TLS to plain text",
            &open,
            format!("security.protocol=SSL\n{trust}"),
            ["during the TLS handshake", "security.protocol=PLAINTEXT"],
        ),
        (
            "no SASL to a SASL listener",
            &at.sasl,
            String::new(),
            ["requires authentication", "security.protocol=SASL_PLAINTEXT"],
        ),
        (
            "SASL to a plaintext listener",
            &open,
            paul("SASL_PLAINTEXT"),
            ["ILLEGAL_SASL_STATE", "security.protocol=PLAINTEXT"],
        ),
    ];
    for (case, address, lines, expected) in cases {
        let (done, text) = millrace(at.dir(), address, &lines, &["topic", "list"]);
        assert!(!done && expected.iter().all(|part| text.contains(part)) && !text.contains("hush"), "{case}: {text}");
        assert!(text.contains(address.as_str()), "{case}: {text}");
    }
    // Hostname verification is on unless the file disables it.
    let (other, spec) = (at.authority.issue_for("elsewhere", &["elsewhere"]), at.broker.spec.clone());
    at.broker.stop()?;
    std::fs::rename(other, spec.setting("ssl.keystore.location").unwrap())?;
    let broker = millrace_tests::harness::Broker::start(&spec)?;
    let (done, text) = millrace(spec.dir.path(), &at.both, &(paul("SASL_SSL") + &trust), &["topic", "list"]);
    assert!(!done && text.contains("ssl.endpoint.identification.algorithm"), "{text}");
    let unverified = paul("SASL_SSL") + &trust + "ssl.endpoint.identification.algorithm=\n";
    let (done, text) = millrace(spec.dir.path(), &at.both, &unverified, &["topic", "list"]);
    assert!(done, "{text}");
    broker.stop().map(|_| ())
}
