//! Loads a staged S3 object with COPY, over the PostgreSQL protocol.

use std::time::Duration;

use reqwest::Url;
use serde_json::Value;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::sql;
use crate::failure::{Failure, root_cause};
use crate::outbound::Outbound;
use crate::shape::Members;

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
    pub fn new(members: &Value) -> Result<Redshift, String> {
        let jdbc = members.text("ClusterJDBCURL");
        let rest = ["jdbc:redshift:", "jdbc:postgresql:"].iter().find_map(|scheme| jdbc.strip_prefix(scheme));
        let address = rest.and_then(|rest| Url::parse(&format!("http:{rest}")).ok()).ok_or(URL_FORM)?;
        let database = address.path().trim_start_matches('/');
        let ssl = match address.query() {
            None | Some("ssl=true") => SslMode::Require,
            Some("ssl=false") => SslMode::Disable,
            Some(_) => return Err(URL_FORM.to_owned()),
        };
        let port =
            address.port().filter(|_| !database.is_empty() && !address.authority().contains('@')).ok_or(URL_FORM)?;
        let (Some(user), Some(password)) = (members["Username"].as_str(), members["Password"].as_str()) else {
            return Err("Username and Password are required".to_owned());
        };

        let mut config = tokio_postgres::Config::new();
        config.host(address.host_str().unwrap_or_default().trim_matches(['[', ']'])).port(port).dbname(database);
        config.user(user).password(password).ssl_mode(ssl).connect_timeout(CONNECT_TIMEOUT);
        if members["S3Configuration"].text("Prefix").contains("!{") {
            return Err("the Prefix of a Redshift destination cannot contain expressions".to_owned());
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

fn statement(members: &Value) -> Result<(String, String), String> {
    let command = &members["CopyCommand"];
    let table = sql::identifiers("DataTableName", command.text("DataTableName"), '.')?;
    let columns = match command.text("DataTableColumns").trim() {
        "" => String::new(),
        columns => format!(" ({})", sql::identifiers("DataTableColumns", columns, ',')?),
    };
    let credentials = sql::literal(&format!("aws_iam_role={}", members.text("RoleARN")));
    let options = sql::options(command.text("CopyOptions"))?;
    Ok((format!("COPY {table}{columns} FROM"), format!("CREDENTIALS {credentials} {options}")))
}
