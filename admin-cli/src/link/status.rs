//! `millrace link list` and `status`.

use std::time::{Duration, Instant};

use clap::Args;
use millrace_admin::doctor::Severity;
use millrace_admin::links::{Link, LinkedTopic, findings};
use millrace_client::Client;
use millrace_wire::extensions::link_state;
use serde::Serialize;

use super::comparison::{Comparison, SHORT_WAIT};
use super::options::LINKED;
use super::requests::{describe, only_link, report};
use crate::admin::findings::show;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row};
use crate::text::{byte_size, duration};
use crate::timestamp::second;

/// The time between the two samples that give the rate.
const SAMPLE_TIME: Duration = Duration::from_secs(1);

fn state_cell(state: &str) -> Cell {
    match state {
        link_state::FAILED => Cell::bad(state),
        link_state::PAUSED | link_state::PROMOTING => Cell::warning(state),
        _ => Cell::good(state),
    }
}

fn percent_cell(percent: Option<u8>) -> Cell {
    percent.map(|percent| format!("{percent}%")).into()
}

impl Row for Link {
    fn columns(columns: &mut Columns<Link>) {
        columns.text("LINK", |link| link.name.clone());
        columns.text("STATE", |link| state_cell(&link.state));
        columns.text("SOURCE", |link| link.source.clone());
        columns.number("TOPICS", |link| link.topics.len());
        columns.number("FAILING", |link| link.topics.iter().filter(|topic| topic.error.is_some()).count());
        columns.number("LAG", |link| link.lag);
        columns.number("COPIED", |link| percent_cell(link.percent));
    }
}

impl Row for LinkedTopic {
    fn columns(columns: &mut Columns<LinkedTopic>) {
        columns.text("TOPIC", |topic| topic.name.clone());
        columns.text("STATE", |topic| state_cell(&topic.state));
        columns.number("PARTITIONS", |topic| topic.partition_count);
        columns.number("LAG", |topic| topic.lag);
        columns.number("COPIED", |topic| percent_cell(topic.percent));
        columns.text("SINCE", |topic| second(topic.since_ms)).wide();
    }
}

/// List links with their lag.
#[derive(Debug, Args)]
pub struct List {}

impl Subcommand for List {
    type Output = Vec<Link>;
    const EXAMPLES: &'static [Example] = &[example("millrace link list").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Link>, Error> {
        let report = report(cx.cluster().await?, None).await?;
        for error in &report.errors {
            cx.warn(error);
        }
        Ok(report.links)
    }
}

/// Show a link's progress, and the lag and the errors of each topic.
///
/// The lag counts offsets. -o json also has each partition, and each difference from the source.
/// The exit code is 6 if something is not being copied.
#[derive(Debug, Args)]
pub struct Status {
    /// Name of the link [default: the only one]
    name: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct Shown {
    #[serde(flatten)]
    link: Link,
    #[serde(flatten)]
    forecast: Forecast,
    #[serde(flatten)]
    comparison: Comparison,
}

/// Null unless the link is active and has lag.
#[derive(Debug, Default, Serialize)]
struct Forecast {
    bytes_per_second: Option<u64>,
    /// Also null if the lag does not fall.
    remaining_ms: Option<i64>,
}

impl Render for Shown {
    fn page(&self, page: &mut Page) {
        let link = &self.link;
        let settings: Vec<String> = link.settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let rate = self.forecast.bytes_per_second.map(|rate| format!("{}/s", byte_size(rate)));

        page.fields([
            ("link", link.name.as_str().into()),
            ("state", state_cell(&link.state)),
            ("source", format!("{} (cluster {})", link.source, link.source_cluster_id).into()),
            ("settings", settings.join(" ").into()),
            ("groups", link.groups.into()),
            ("refreshed", link.refreshed_ms.map(second).into()),
            ("lag", link.lag.into()),
            ("copied", percent_cell(link.percent)),
            ("rate", rate.into()),
            ("time left", self.forecast.remaining_ms.map(duration).into()),
        ]);
        page.section(&link.topics);
        page.section(&self.comparison.left_behind);

        for finding in findings(link).iter().filter(|finding| finding.severity != Severity::Note) {
            show(finding, page);
        }
    }

    fn names(&self) -> Vec<String> {
        self.link.topics.iter().map(|topic| topic.name.clone()).collect()
    }
}

impl Subcommand for Status {
    type Output = Shown;
    const EXAMPLES: &'static [Example] = &[example("millrace link status old").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Shown, Error> {
        let client = cx.cluster().await?.clone();
        let mut report = report(&client, self.name.as_deref()).await?;
        if self.name.is_none() && report.links.len() != 1 {
            let what = format!("the cluster has {} links", report.links.len());
            return Err(Error::usage(what, "Name one. `millrace link list` lists them."));
        }

        for error in &report.errors {
            cx.warn(error);
        }
        let link = only_link(&mut report, self.name.as_deref().unwrap_or_default())?;
        let comparison = Comparison::fetch_or_warn(cx, &client, &link, SHORT_WAIT).await;
        if !comparison.is_fresh && link.state == link_state::ACTIVE {
            let what =
                format!("no comparison with the source has ended within {SHORT_WAIT:?}, so this is the last one");
            cx.warn(&Error::failed(what, "If the time of the last refresh stays the same, check the source."));
        }

        let (link, forecast) = with_forecast(&client, describe(&client, &link.name).await?).await?;
        let shown = Shown { link, forecast, comparison };

        if findings(&shown.link).iter().any(|finding| finding.severity == Severity::Problem) {
            cx.mark_unhealthy();
        }
        Ok(shown)
    }
}

async fn with_forecast(client: &Client, before: Link) -> Result<(Link, Forecast), Error> {
    let Some(lag_before) = before.lag.filter(|lag| *lag > 0 && before.state == link_state::ACTIVE) else {
        return Ok((before, Forecast::default()));
    };

    let began = Instant::now();
    tokio::time::sleep(SAMPLE_TIME).await;
    let link = describe(client, &before.name).await?;
    let seconds = began.elapsed().as_secs_f64();

    let falling = link.lag.filter(|lag| *lag < lag_before);
    let forecast = Forecast {
        bytes_per_second: Some(((link.copied_bytes - before.copied_bytes) as f64 / seconds) as u64),
        remaining_ms: falling.map(|lag| (lag as f64 / (lag_before - lag) as f64 * seconds * 1000.0) as i64),
    };
    Ok((link, forecast))
}
