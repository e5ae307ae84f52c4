//! `millrace leader`.

use clap::Args;
use millrace_client::{Client, name_of, topic_name};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::ElectLeadersResponse;
use millrace_wire::messages::elect_leaders_request::TopicPartitions;
use serde::Serialize;

use crate::admin::dry_run;
use crate::admin::elections::elect;
use crate::command::{Cx, Example, Subcommand, command_group, example};
use crate::error::{Error, check};
use crate::output::{Page, Render};
use crate::terminal::Destructive;

command_group! {
    /// Elect partition leaders.
    Leader { Elect(Elect) }
}

/// Elect the preferred replicas as leaders.
#[derive(Debug, Args)]
pub struct Elect {
    /// Topic names [default: all topics]
    topics: Vec<String>,
    /// Elect an out-of-sync replica if no other is available; this can lose records
    #[arg(long, requires = "topics")]
    unclean: bool,
    #[command(flatten)]
    guard: Destructive,
}

/// The partitions that got a new leader, or would in a dry run.
#[derive(Debug, Serialize)]
pub struct Elected {
    dry_run: bool,
    partitions: Vec<Partition>,
    /// The number of failed elections.
    refused: usize,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
}

impl Render for Elected {
    fn page(&self, page: &mut Page) {
        if self.partitions.is_empty() && self.refused == 0 {
            page.line("no partition needs an election");
        }
        let would = if self.dry_run { "would have" } else { "has" };
        for name in self.names().iter() {
            page.line(format_args!("partition {name} {would} a new leader"));
        }
    }

    fn names(&self) -> Vec<String> {
        self.partitions.iter().map(|elected| format!("{}-{}", elected.topic, elected.partition)).collect()
    }
}

impl Subcommand for Elect {
    type Output = Elected;

    const EXAMPLES: &'static [Example] = &[
        example("millrace leader elect"),
        example("millrace leader elect orders --unclean --yes").given(&["millrace topic create orders"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Elected, Error> {
        let client = cx.cluster().await?;
        let dry_run = self.guard.dry_run();
        let response = if dry_run {
            dry_run::elect(client, self.unclean, &self.topics).await?
        } else {
            self.elect(client).await?
        };
        let mut elected = Elected { dry_run, partitions: Vec::new(), refused: 0 };

        for topic in &response.replica_election_results {
            for reported in &topic.partition_result {
                if reported.error_code == ErrorCode::ElectionNotNeeded.code() {
                    continue;
                }

                let subject = format!("partition {}-{}", &**topic.topic, reported.partition_id);
                match check(&subject, reported.error_code, reported.error_message.as_deref()) {
                    Ok(()) => elected
                        .partitions
                        .push(Partition { topic: topic.topic.to_string(), partition: reported.partition_id }),
                    Err(error) => {
                        elected.refused += 1;
                        cx.report_error(&error);
                    }
                }
            }
        }

        Ok(elected)
    }
}

impl Elect {
    async fn elect(&self, client: &Client) -> Result<ElectLeadersResponse, Error> {
        if self.unclean {
            let topics = self.topics.join(", ");
            self.guard.confirm(&format!(
                "Partitions of {topics} without a running in-sync replica will lose acknowledged records."
            ))?;
        }

        if self.topics.is_empty() {
            return elect(client, self.unclean, None).await;
        }

        let wanted = client.topics(&self.topics).await?.topics.into_iter().map(|topic| {
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index).collect();
            TopicPartitions::default().with_topic(topic_name(name_of(&topic))).with_partitions(indexes)
        });
        elect(client, self.unclean, Some(wanted.collect())).await
    }
}
