//! Turns a client properties file into the connection settings of a link. A broker reads none of this machine's files
//! and variables, so their contents take their place.

use std::path::Path;

use millrace_client::Security;
use millrace_security::sasl::{Mechanism, jaas};
use millrace_security::tls::{TlsSettings, inline_settings};

use super::settings::{self, CHECK_NAMES, JAAS, MECHANISM, PROTOCOL, Properties, Settings, TOKEN};
use super::{SERVERS, librdkafka, server_properties};
use crate::error::Error;
use crate::output::warn;

/// A link's setting, its JAAS option, and its name in librdkafka.
const OAUTH_CLIENT: [(&str, &str, &str); 3] = [
    ("sasl.oauthbearer.client.credentials.client.id", "clientId", "sasl.oauthbearer.client.id"),
    ("sasl.oauthbearer.client.credentials.client.secret", "clientSecret", "sasl.oauthbearer.client.secret"),
    ("sasl.oauthbearer.scope", "scope", "sasl.oauthbearer.scope"),
];
const EXPIRY: &str = "Before it expires, give the link a new one with `millrace link alter --source-config`.";

/// `servers` overrides the file's `bootstrap.servers`.
///
/// # Errors
/// The file or a store is unreadable or invalid.
pub fn link_source(servers: Option<&str>, file: Option<&Path>) -> Result<Properties, Error> {
    let origin = file.map_or_else(|| "--source".to_owned(), |file| file.display().to_string());
    let invalid = |why: String| Error::usage(format!("{origin}: {why}"), "");

    let read = file.map(settings::read).transpose()?.map(server_properties::as_client);
    let mut properties = librdkafka::rename(read.unwrap_or_default());
    librdkafka::read_files(&mut properties).map_err(invalid)?;
    properties.extend(servers.map(|servers| (SERVERS.to_owned(), servers.to_owned())));

    let no_source = || Error::usage("the source has no address", "Name its brokers with --source HOST:PORT.");
    let servers = properties.get(SERVERS).cloned().ok_or_else(no_source)?;
    let protocol = properties.get(PROTOCOL).filter(|it| !it.is_empty()).map_or("PLAINTEXT", String::as_str);
    let protocol = protocol.to_ascii_uppercase();
    let mut source = Properties::from([(SERVERS.to_owned(), servers), (PROTOCOL.to_owned(), protocol.clone())]);

    // The command's own client has no token endpoint, so it validates only the rest.
    if let Some(transport) = protocol.strip_prefix("SASL_")
        && let Some(oauth) = oauth_client(&properties).map_err(invalid)?
    {
        source.extend(oauth);
        properties.insert(PROTOCOL.to_owned(), transport.to_owned());
    }

    let security = Settings::of(properties.clone(), &origin)?.security;
    source.extend(authentication(&security));
    if security.tls.is_some() {
        let value =
            |key: &str| properties.get(key).cloned().or_else(|| (key == CHECK_NAMES).then(|| "https".to_owned()));
        let inline = inline_settings(&TlsSettings::read(&value)).map_err(|error| invalid(error.to_string()))?;
        source.extend(inline.into_iter().map(|(key, value)| (key.to_owned(), value)));
    }

    Ok(source)
}

/// The settings of the client credentials grant, if the file names a token endpoint.
fn oauth_client(properties: &Properties) -> Result<Option<Properties>, String> {
    let text = |key: &str| properties.get(key).map(String::as_str).filter(|value| !value.is_empty());
    let is_oauth = text(MECHANISM).and_then(Mechanism::from_name) == Some(Mechanism::OauthBearer);
    let Some(url) = text(TOKEN).filter(|url| is_oauth && !url.starts_with("file:")) else { return Ok(None) };

    let options = OAUTH_CLIENT.map(|(_, option, _)| option);
    let module = text(JAAS).map(|entry| jaas::Entry::read_allowing(entry, &options));
    let module = module.transpose().map_err(|why| format!("{JAAS}: {why}"))?;
    let option = |key: &str| module.as_ref()?.option(key);

    let mut client = Properties::from([
        (MECHANISM.to_owned(), Mechanism::OauthBearer.name().to_owned()),
        (TOKEN.to_owned(), url.to_owned()),
    ]);
    for (key, jaas_option, librdkafka_key) in OAUTH_CLIENT {
        let value = text(key).or_else(|| option(jaas_option)).or_else(|| text(librdkafka_key));
        client.extend(value.map(|value| (key.to_owned(), value.to_owned())));
    }

    // As in Kafka's client, the endpoint's truststore is an option of the login module.
    let tls = inline_settings(&TlsSettings::read(&|key| option(key).map(str::to_owned)));
    let trusted = tls.map_err(|error| format!("{JAAS}: {error}"))?.remove("ssl.truststore.certificates");
    client.extend(trusted.map(|trusted| ("sasl.oauthbearer.truststore.certificates".to_owned(), trusted)));

    Ok(Some(client))
}

fn authentication(security: &Security) -> Properties {
    let Some((mechanism, credentials)) = &security.sasl else { return Properties::new() };
    let mut values = vec![(MECHANISM, mechanism.name())];

    match &security.aws {
        Some(aws) => {
            values.push(("aws.access.key.id", &aws.key_id));
            values.push(("aws.secret.access.key", aws.secret.expose()));
            values.push(("aws.region", &aws.region));
            if let Some(token) = &aws.session_token {
                values.push(("aws.session.token", token.expose()));
                warn(&format!("AWS_SESSION_TOKEN is temporary. {EXPIRY}"));
            }
        }
        None => {
            values.push(("sasl.username", &credentials.user));
            values.push(("sasl.password", credentials.password.expose()));
            if *mechanism == Mechanism::OauthBearer {
                warn(&format!("the link keeps the token that the file has now. {EXPIRY}"));
            }
        }
    }

    values.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
