//! Loads a staged S3 object with COPY, over the PostgreSQL protocol.

use std::time::Duration;

use millrace_aws_model::firehose::RedshiftDestinationConfiguration;
use millrace_delivery::failure::Failure;
use millrace_delivery::outbound::Outbound;
use millrace_http_client::root_cause;
use reqwest::Url;
use serde::Serialize;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::sql;
use crate::config_error::ConfigError;
use crate::payload;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const COPY_TIMEOUT: Duration = Duration::from_secs(1800);
const URL_FORM: &str = "ClusterJDBCURL must be jdbc:redshift://<host>:<port>/<database>, optionally with ?ssl=false";

pub struct Redshift {
    /// The host and port, as a URL for the allow-list.
    pub address: Url,
    config: tokio_postgres::Config,
    /// The statement before and after the object's URL.
    statement: (String, String),
}

impl Redshift {
    pub fn new(members: &RedshiftDestinationConfiguration) -> Result<Redshift, ConfigError> {
        let jdbc = &members.cluster_jdbcurl;
        let rest = ["jdbc:redshift:", "jdbc:postgresql:"].iter().find_map(|scheme| jdbc.strip_prefix(scheme));
        let address = rest.and_then(|rest| Url::parse(&format!("http:{rest}")).ok()).ok_or(URL_FORM)?;
        let database = address.path().trim_start_matches('/');
        let ssl = match address.query() {
            None | Some("ssl=true") => SslMode::Require,
            Some("ssl=false") => SslMode::Disable,
            Some(_) => return Err(URL_FORM.into()),
        };
        let port =
            address.port().filter(|_| !database.is_empty() && !address.authority().contains('@')).ok_or(URL_FORM)?;
        let (Some(user), Some(password)) = (&members.username, &members.password) else {
            return Err("Username and Password are required".into());
        };

        let mut config = tokio_postgres::Config::new();
        config.host(address.host_str().unwrap_or_default().trim_matches(['[', ']'])).port(port).dbname(database);
        config.user(user).password(password.expose()).ssl_mode(ssl).connect_timeout(CONNECT_TIMEOUT);
        if members.s3_configuration.prefix.as_ref().is_some_and(|prefix| prefix.contains("!{")) {
            return Err("the Prefix of a Redshift destination cannot contain expressions".into());
        }
        Ok(Redshift { statement: statement(members)?, config, address })
    }

    /// Loads the object `s3://<bucket>/<key>`.
    pub async fn copy(&self, outbound: &Outbound, object_url: &str) -> Result<(), Failure> {
        let allowed = outbound.settings.allowed_destinations.check(&self.address);
        allowed.map_err(|why| Failure::new("Redshift.NotAllowed", why))?;
        let statement = format!("{} {} {}", self.statement.0, sql::literal(object_url), self.statement.1);
        let failed = |code, error: tokio_postgres::Error| {
            Failure::new(code, format!("{}: {}", self.address.authority(), root_cause(&error)))
        };

        let run = async {
            let connected = self.config.connect(MakeRustlsConnect::new(outbound.tls.clone())).await;
            let (client, connection) = connected.map_err(|error| failed("Redshift.ConnectionFailed", error))?;
            // The connection ends when the client is dropped.
            let execute = async move { client.batch_execute(statement.trim_end()).await };
            tokio::join!(execute, connection).0.map_err(|error| failed("Redshift.CopyFailed", error))
        };

        let timed_out = |_| Failure::new("Redshift.Timeout", format!("COPY did not finish within {COPY_TIMEOUT:?}"));
        tokio::time::timeout(COPY_TIMEOUT, run).await.map_err(timed_out)?
    }
}

fn statement(members: &RedshiftDestinationConfiguration) -> Result<(String, String), ConfigError> {
    let command = &members.copy_command;
    let table = sql::identifiers("DataTableName", &command.data_table_name, '.')?;
    let columns = match command.data_table_columns.as_deref().unwrap_or_default().trim() {
        "" => String::new(),
        columns => format!(" ({})", sql::identifiers("DataTableColumns", columns, ',')?),
    };
    let credentials = sql::literal(&format!("aws_iam_role={}", members.role_arn));
    let options = sql::options(command.copy_options.as_deref().unwrap_or_default())?;
    Ok((format!("COPY {table}{columns} FROM"), format!("CREDENTIALS {credentials} {options}")))
}

#[derive(Serialize)]
struct Manifest<'a> {
    entries: [ManifestEntry<'a>; 1],
}

#[derive(Serialize)]
struct ManifestEntry<'a> {
    url: &'a str,
    mandatory: bool,
}

/// The manifest with which a user can load the object at `url`.
pub fn manifest(url: &str) -> String {
    payload::encode(&Manifest { entries: [ManifestEntry { url, mandatory: true }] })
}
