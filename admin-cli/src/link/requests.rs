//! The requests that the subcommands of `millrace link` share.

use std::time::Duration;

use millrace_admin::deadline::Deadline;
use millrace_admin::links::{Link, LinkReport};
use millrace_client::{Broker, BrokerClient, Client};
use millrace_wire::extensions::{AlterLinksRequest, CheckLinkRequest, CheckLinkResponse, link_state};

use crate::error::{Error, check};

/// A broker waits up to 30 s for each step of connecting to the source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(120);
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A connection for requests that wait for the source.
pub async fn patient_broker(client: &Client) -> Result<BrokerClient, Error> {
    first_responding(client, client.brokers().await?).await
}

/// As [`patient_broker`], to the link's coordinator if that responds.
pub async fn coordinator(client: &Client, link: &Link) -> Result<BrokerClient, Error> {
    let mut brokers = client.brokers().await?;
    brokers.sort_by_key(|broker| Some(broker.id) != link.coordinator);
    first_responding(client, brokers).await
}

async fn first_responding(client: &Client, brokers: Vec<Broker>) -> Result<BrokerClient, Error> {
    let timeout = client.config().request_timeout.max(SOURCE_TIMEOUT);

    let mut failure = Error::failed("the cluster has no active broker", "Run `millrace doctor` to find the cause.");
    for broker in &brokers {
        match client.broker(broker).probe(client.config().request_timeout / 3).await {
            Ok(()) => return Ok(client.dedicated_with_timeout(broker, timeout)),
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

pub fn explain(error: impl Into<Error>) -> Error {
    match error.into() {
        error @ Error::Call(_) if error.is_unsupported() => Error::failed(
            "this cluster has no links",
            "Run the command against the Millrace cluster that receives the copies, at release 0.3 or later.",
        ),
        error => error,
    }
}

pub async fn alter(client: &Client, request: &AlterLinksRequest) -> Result<(), Error> {
    let response = match patient_broker(client).await?.send(request).await.map_err(explain) {
        Err(Error::Call(cause)) => return Err(Error::Unknown(cause)),
        response => response?,
    };
    check(&format!("link {}", request.name), response.error_code, response.error_message.as_deref())
}

pub async fn check_source(client: &Client, request: &CheckLinkRequest) -> Result<CheckLinkResponse, Error> {
    let response = patient_broker(client).await?.send(request).await.map_err(explain)?;
    check("link check", response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// One link, or all.
pub async fn report(client: &Client, name: Option<&str>) -> Result<LinkReport, Error> {
    let deadline = Deadline::after(client.config().request_timeout).half();
    LinkReport::fetch(client, &client.brokers().await?, name, deadline).await.map_err(explain)
}

pub fn only_link(report: &mut LinkReport, name: &str) -> Result<Link, Error> {
    let unknown = || Error::failed(format!("link {name} does not exist"), "`millrace link list` lists all links.");
    report.links.pop().ok_or_else(unknown)
}

pub async fn describe(client: &Client, name: &str) -> Result<Link, Error> {
    only_link(&mut report(client, Some(name)).await?, name)
}

/// As [`describe`], but gives a new link the request timeout to find its topics.
pub async fn describe_refreshed(client: &Client, name: &str) -> Result<Link, Error> {
    let deadline = Deadline::after(client.config().request_timeout);

    loop {
        let link = describe(client, name).await?;
        let is_starting = link.state == link_state::ACTIVE && link.refreshed_ms.is_none();
        let has_problem =
            link.findings.iter().any(|finding| finding.severity == millrace_admin::doctor::Severity::Problem);
        if (link.is_applied && (!is_starting || has_problem)) || deadline.remaining().is_zero() {
            return Ok(link);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
