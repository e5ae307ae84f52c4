//! Translates client settings for Kafka's Java client, which detects no file formats and knows no librdkafka names.

use millrace_client::Security;
use millrace_manager::iam;
use millrace_security::sasl::{Mechanism, jaas};

use super::librdkafka;
use super::settings::{JAAS, MECHANISM, PROTOCOL, Properties};
use crate::error::Error;

/// Each store's settings prefix, and the setting that holds it as PEM text.
const STORES: [(&str, &str); 2] =
    [("ssl.truststore", "ssl.truststore.certificates"), ("ssl.keystore", "ssl.keystore.key")];

/// `security` is the result of parsing `properties`.
pub fn settings(mut properties: Properties, security: &Security, servers: &str) -> Result<Properties, Error> {
    librdkafka::read_files(&mut properties).map_err(|why| Error::usage(why, ""))?;
    super::absolute(&mut properties)?;
    properties.retain(|key, value| key.starts_with("ssl.") && (!value.is_empty() || key.ends_with(".algorithm")));

    let protocol = match (&security.sasl, &security.tls) {
        (None, None) => "PLAINTEXT",
        (None, Some(_)) => "SSL",
        (Some(_), None) => "SASL_PLAINTEXT",
        (Some(_), Some(_)) => "SASL_SSL",
    };

    properties.extend([(PROTOCOL.into(), protocol.into()), (super::SERVERS.into(), servers.into())]);
    for (store, inline) in STORES {
        let file = properties.get(&format!("{store}.location")).and_then(|path| std::fs::read(path).ok());
        let is_pem = properties.contains_key(inline)
            || file.is_some_and(|bytes| String::from_utf8_lossy(&bytes).contains("-----BEGIN "));
        // Java reads both JKS and PKCS #12 as its default type.
        properties.insert(format!("{store}.type"), if is_pem { "PEM" } else { "JKS" }.to_owned());
        if is_pem {
            properties.remove(&format!("{store}.password"));
        }
    }

    match &security.sasl {
        None => {}
        Some((Mechanism::OauthBearer, _)) => {
            let remedy = "Use PLAIN, SCRAM, AWS_MSK_IAM or client certificates.";
            return Err(Error::usage("this command cannot pass OAUTHBEARER credentials to Java", remedy));
        }
        // Java reads the credentials from the same variables.
        Some((Mechanism::AwsMskIam, _)) => {
            properties.extend(iam::SETTINGS.map(|(key, value)| (key.into(), value.into())))
        }
        Some((mechanism, credentials)) => {
            let user = escape_jaas(&credentials.user);
            let password = escape_jaas(credentials.password.expose());
            let login = format!("{} required username=\"{user}\" password=\"{password}\";", jaas::module(*mechanism));
            properties.extend([(MECHANISM.into(), mechanism.name().into()), (JAAS.into(), login)]);
        }
    }

    Ok(properties)
}

/// Java's `StreamTokenizer` ends a quoted value at a quote, a line feed or a carriage return.
fn escape_jaas(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r")
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_character_ends_a_jaas_value() {
        assert_eq!(super::escape_jaas("a\r\n\"\\"), r#"a\r\n\"\\"#);
    }
}
