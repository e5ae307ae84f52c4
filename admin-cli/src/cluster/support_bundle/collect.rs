//! Runs the subcommands whose output makes up a bundle. None of them reads a secret or prints a record.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use millrace_client::{Broker, Client, ClientConfig, name_of};
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use super::{metrics, redact};
use crate::command::{Captured, Cx};
use crate::error::Error;

/// Each file, and the subcommand that prints it.
const SUBCOMMANDS: [(&str, &str); 17] = [
    ("status.json", "cluster status"),
    ("doctor.json", "doctor"),
    ("brokers.json", "broker list"),
    ("controllers.json", "cluster controllers"),
    ("features.json", "cluster features"),
    ("api-versions.json", "api-versions"),
    ("disks.json", "broker log-dirs"),
    ("operations.json", "operation list"),
    ("reassignments.json", "rebalance status"),
    ("configurations.json", "configuration list"),
    ("settings.json", "config list cluster"),
    ("topics.json", "topic list --internal"),
    ("groups.json", "group list"),
    ("transactions.json", "txn list"),
    ("acls.json", "acl list"),
    ("users.json", "user list"),
    ("quotas.json", "quota list"),
];
/// Each has its own connections, so that one that hangs delays no other.
const CONCURRENT_SECTIONS: usize = 32;
/// One request may take the timeout divided by this. A subcommand can then still report what failed.
const REQUEST_TIMEOUT_DIVISOR: u32 = 3;

/// Why a file is missing or incomplete.
#[derive(Debug, Serialize)]
pub struct Problem {
    pub file: String,
    pub cause: String,
}

#[derive(Default)]
pub struct Collection {
    /// Contents by name.
    pub files: BTreeMap<String, String>,
    pub problems: Vec<Problem>,
    /// Why no broker could be asked.
    pub unreachable: Option<Error>,
}

enum Source {
    Subcommand(Vec<String>),
    Metrics(Client, Broker),
}

struct Section {
    file: String,
    source: Source,
}

impl Section {
    fn subcommand(file: impl Into<String>, line: &str) -> Section {
        Section { file: file.into(), source: Source::Subcommand(line.split(' ').map(str::to_owned).collect()) }
    }

    async fn fetch(&self, cx: &Cx, config: &ClientConfig) -> Captured {
        match &self.source {
            Source::Subcommand(words) => {
                let captured = cx.capture(words, config.clone()).await;
                Captured { output: captured.output.as_deref().map(redact::json), ..captured }
            }
            Source::Metrics(client, broker) => match metrics::scrape(client, broker).await {
                Ok(text) => Captured { output: Some(redact::text(&text)), errors: Vec::new() },
                Err(cause) => Captured { output: None, errors: vec![cause] },
            },
        }
    }
}

impl Collection {
    /// Returns within the request timeout of `config`.
    pub async fn run(cx: &Cx, config: ClientConfig) -> Collection {
        let limit = config.request_timeout;
        let deadline = Instant::now() + limit;
        let config = ClientConfig { request_timeout: limit / REQUEST_TIMEOUT_DIVISOR, ..config };
        let mut sections: Vec<Section> =
            SUBCOMMANDS.iter().map(|(file, line)| Section::subcommand(*file, line)).collect();
        let mut collection = Collection::default();

        let discovered = timeout_at(deadline, discover(config.clone())).await;
        match discovered.unwrap_or_else(|_| Err(Error::failed(timed_out(limit), ""))) {
            Ok(more) => sections.extend(more),
            Err(error) => {
                for section in sections {
                    collection.add(section.file, Captured { output: None, errors: vec![error.what()] });
                }
                return Collection { unreachable: Some(error), ..collection };
            }
        }

        let config = &config;
        let fetch = |section: Section| async move {
            let fetched = timeout_at(deadline, section.fetch(cx, config)).await;
            (section.file, fetched.unwrap_or_else(|_| Captured { output: None, errors: vec![timed_out(limit)] }))
        };
        let mut results = stream::iter(sections).map(fetch).buffer_unordered(CONCURRENT_SECTIONS);
        while let Some((file, captured)) = results.next().await {
            collection.add(file, captured);
        }

        collection.problems.sort_by(|a, b| a.file.cmp(&b.file));
        collection
    }

    fn add(&mut self, file: String, captured: Captured) {
        let problem = |cause: &String| Problem { file: file.clone(), cause: redact::text(cause) };
        self.problems.extend(captured.errors.iter().map(problem));
        self.files.extend(captured.output.map(|output| (file, output)));
    }
}

fn timed_out(limit: Duration) -> String {
    format!("no result within the --timeout of {} s", limit.as_secs())
}

/// The sections that depend on the cluster's topics and running brokers.
async fn discover(config: ClientConfig) -> Result<Vec<Section>, Error> {
    let client = Client::connect(config).await?;
    let metadata = client.metadata(None).await?;

    // Without names, internal topics would be left out.
    let words = ["topic", "describe", "--"].into_iter().chain(metadata.topics.iter().map(name_of));
    let source = Source::Subcommand(words.map(str::to_owned).collect());
    let mut sections = vec![Section { file: "partitions.json".to_owned(), source }];

    for broker in metadata.brokers.iter().map(Broker::from) {
        let id = broker.id;
        let metrics = Source::Metrics(client.clone(), broker);
        sections
            .push(Section::subcommand(format!("broker-{id}/settings.json"), &format!("config list broker {id} --all")));
        sections.push(Section { file: format!("broker-{id}/metrics.txt"), source: metrics });
    }
    Ok(sections)
}
