//! `millrace broker maintenance stop`.

use std::time::{Duration, Instant};

use clap::Args;
use millrace_admin::maintenance::{self, Change};
use millrace_client::Client;
use millrace_metadata::ErrorCode;
use millrace_wire::messages::{BrokerId, MetadataResponse};
use serde::Serialize;

use super::{POLL_INTERVAL, partitions};
use crate::admin::brokers::describe;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Page, Render};
use crate::terminal::DryRun;

/// How long the command waits before it says so.
const NOTICE_DELAY: Duration = Duration::from_secs(5);

/// End a broker's maintenance mode, and return its leadership.
///
/// The command first waits until the broker runs and its replicas are in sync. If that takes too long, it ends the mode
/// anyway, and the exit code is 6.
#[derive(Debug, Args)]
pub struct Stop {
    /// Broker ID
    broker: i32,
    /// Wait this long for the broker to catch up
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    wait: u32,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Stopped {
    broker: i32,
    dry_run: bool,
    /// The number of partitions that it leads afterwards.
    leaders: usize,
    /// The number of its replicas that are not in sync, and so cannot lead yet.
    out_of_sync: usize,
}

impl Render for Stopped {
    fn page(&self, page: &mut Page) {
        let Stopped { broker, leaders, out_of_sync, .. } = self;
        let (left, leads) = if self.dry_run { ("would leave", "lead") } else { ("has left", "leads") };
        page.line(format_args!("broker {broker} {left} maintenance mode and {leads} {leaders} partition(s)"));
        if *out_of_sync > 0 {
            page.line(format_args!(
                "{out_of_sync} of its replicas are not in sync; once they are, run `millrace leader elect`"
            ));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.broker.to_string()]
    }
}

impl Subcommand for Stop {
    type Output = Stopped;

    const EXAMPLES: &'static [Example] = &[example("millrace broker maintenance stop 3")
        .given(&["millrace broker maintenance start 3 --wait 60"])
        .on(Stage::Cluster)];

    async fn run(self, cx: &mut Cx) -> Result<Stopped, Error> {
        let broker = self.broker;
        let id = BrokerId(broker);
        let dry_run = self.only.dry_run;
        let client = cx.cluster().await?.clone();

        // Fail before the wait.
        maintenance::change(&client, broker, Change::Stop, true).await?;
        if describe(&client).await?.0.brokers.iter().all(|known| known.broker_id != id) {
            check(&format!("broker {broker}"), ErrorCode::BrokerIdNotRegistered.code(), None)?;
        }

        if !dry_run {
            self.wait_until_in_sync(&client).await?;
            maintenance::change(&client, broker, Change::Stop, false).await?;
        }

        let metadata = client.metadata(None).await?;
        let led = partitions(&metadata, |partition| {
            let would_return = partition.replica_nodes.first() == Some(&id) && partition.isr_nodes.contains(&id);
            partition.leader_id == id || dry_run && would_return
        });
        let out_of_sync = out_of_sync(&metadata, id);
        if out_of_sync > 0 {
            cx.mark_unhealthy();
        }
        Ok(Stopped { broker, dry_run, leaders: led.len(), out_of_sync })
    }
}

impl Stop {
    /// Leadership returns only to the replicas that are in sync when the mode ends.
    async fn wait_until_in_sync(&self, client: &Client) -> Result<(), Error> {
        let begun = Instant::now();
        let mut is_announced = false;

        while begun.elapsed() < Duration::from_secs(self.wait.into()) {
            let lagging = out_of_sync(&client.metadata(None).await?, BrokerId(self.broker));
            if lagging == 0 {
                break;
            }
            if !is_announced && begun.elapsed() > NOTICE_DELAY {
                eprintln!("millrace: waiting up to {} s for {lagging} replica(s) of broker {}", self.wait, self.broker);
                is_announced = true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

fn out_of_sync(metadata: &MetadataResponse, broker: BrokerId) -> usize {
    partitions(metadata, |p| p.replica_nodes.contains(&broker) && !p.isr_nodes.contains(&broker)).len()
}
