//! Delivers batches to a flow's destination, and retries until they are acknowledged.

pub mod aws;
mod topic;

use md5::{Digest, Md5};
use millrace_client::{CallError, ClientConfig};
use millrace_tasks::Backoff;

use crate::batch::Unsent;
use crate::config::{Destination, Flow, PartitionKey};
use crate::error::Error;
use crate::metrics::{FlowMetrics, Problem};
use aws::{AwsSink, Service};
use topic::TopicSink;

pub enum Sink {
    Aws(AwsSink),
    Topic(TopicSink),
}

impl Sink {
    /// Does not connect.
    pub fn new(flow: &Flow, kafka: Option<&ClientConfig>) -> Result<Sink, Error> {
        Ok(match &flow.destination {
            Destination::Stream(name, endpoint) => Sink::Aws(AwsSink::new(Service::Kinesis, name, endpoint)?),
            Destination::DeliveryStream(name, endpoint) => Sink::Aws(AwsSink::new(Service::Firehose, name, endpoint)?),
            Destination::Topic(name) => {
                let kafka = kafka.ok_or_else(|| Error::Config(format!("topic {name} needs connection settings")))?;
                Sink::Topic(TopicSink::new(name, kafka.clone()))
            }
        })
    }

    /// Every failure is retried, because an operator can fix any of them while the lines wait on disk.
    /// While records remain, `on_progress` gets the number of leading ones that are acknowledged.
    ///
    /// # Errors
    /// The last failure, if `max_attempts` in a row got no acknowledgement. Earlier attempts may have written records.
    pub async fn deliver(
        &self,
        mut records: Vec<Vec<u8>>,
        flow: &Flow,
        metrics: &FlowMetrics,
        max_attempts: Option<u32>,
        on_progress: impl Fn(usize),
    ) -> Result<(), CallError> {
        if matches!(self, Sink::Topic(_)) {
            for record in records.iter_mut() {
                record.truncate(record.len() - usize::from(record.ends_with(b"\n")));
            }
        }

        let mut records: Vec<_> =
            records.into_iter().enumerate().map(|(index, data)| Unsent { index, data: data.into() }).collect();
        let mut backoff = Backoff::new(flow.initial_backoff, flow.max_backoff);
        let mut attempts = 0;
        let size = |records: &[Unsent]| {
            (records.len() as u64, records.iter().map(|record| record.data.len() as u64).sum::<u64>())
        };
        let key = |record: &[u8]| (flow.partition_key == PartitionKey::Deterministic).then(|| md5_hex(record));

        while !records.is_empty() {
            let before = size(&records);
            let outcome = match self {
                Sink::Aws(sink) => sink.put(&mut records, key).await,
                Sink::Topic(sink) => sink.put(&mut records, key).await,
            };
            let after = size(&records);
            metrics.sent_records.inc_by(before.0 - after.0);
            metrics.sent_bytes.inc_by(before.1 - after.1);
            if let Some(first) = records.first().filter(|_| after.0 < before.0) {
                on_progress(first.index);
                backoff.reset();
                attempts = 0;
            }

            let Err(cause) = outcome else { continue };
            attempts += 1;
            if max_attempts.is_some_and(|max| attempts >= max) {
                return Err(cause);
            }

            metrics.report(Problem::Send, || format!("retrying {} records: {cause}", after.0));
            tokio::time::sleep(backoff.next_delay().mul_f64(rand::random_range(0.5..1.0))).await;
        }

        Ok(())
    }
}

fn md5_hex(data: &[u8]) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(data).into()))
}
