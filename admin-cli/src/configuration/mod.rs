//! `millrace configuration`: versioned, cluster-wide broker settings.

mod apply;
mod describe;
mod diff;
mod difference;
mod edit;
mod in_force;
mod list;

use std::fmt;
use std::str::FromStr;

use millrace_client::Client;
use millrace_wire::extensions::{
    Configuration as Reported, ConfigurationRevision, DescribeConfigurationsRequest, DescribeConfigurationsResponse,
};

use crate::admin::operations::unknown;
use crate::command::command_group;
use crate::error::{Error, check};

command_group! {
    /// Manage versioned broker configurations and roll them out to the cluster.
    Configuration {
        List(list::List),
        Create(edit::Create),
        Revise(edit::Revise),
        Describe(describe::Describe),
        Diff(diff::Diff),
        Apply(apply::Apply),
        Rollback(apply::Rollback),
        History(list::History),
        Delete(edit::Delete),
    }
}

/// `orders:3`, or `orders` for the latest revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevisionRef {
    name: String,
    number: Option<i32>,
}

impl FromStr for RevisionRef {
    type Err = String;

    fn from_str(text: &str) -> Result<RevisionRef, String> {
        let Some((name, number)) = text.rsplit_once(':') else {
            return Ok(RevisionRef { name: text.to_owned(), number: None });
        };
        let number = number.parse().map_err(|_| format!("'{number}' is not a revision number"))?;
        Ok(RevisionRef { name: name.to_owned(), number: Some(number) })
    }
}

impl fmt::Display for RevisionRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            Some(number) => write!(f, "{}:{number}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Fetches all configurations, or one with its properties.
async fn describe(client: &Client, name: Option<&str>) -> Result<DescribeConfigurationsResponse, Error> {
    let request = DescribeConfigurationsRequest { name: name.map(str::to_owned) };
    let response = client.send(&request).await.map_err(unknown)?;
    let subject = name.map_or_else(|| "configurations".to_owned(), |name| format!("configuration {name}"));
    check(&subject, response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// One revision, with its properties.
async fn revision(client: &Client, wanted: &RevisionRef) -> Result<ConfigurationRevision, Error> {
    let reported = describe(client, Some(&wanted.name)).await?;
    chosen(reported.configurations, wanted)
}

fn chosen(configurations: Vec<Reported>, wanted: &RevisionRef) -> Result<ConfigurationRevision, Error> {
    let mut revisions = configurations.into_iter().flat_map(|configuration| configuration.revisions);
    let found = match wanted.number {
        Some(number) => revisions.find(|revision| revision.number == number),
        None => revisions.last(),
    };
    let remedy = format!("Run `millrace configuration describe {}` to see its revisions.", wanted.name);
    found.ok_or_else(|| Error::failed(format!("revision {wanted} does not exist"), remedy))
}
