//! Kinesis Data Streams. A stream is the topic of the same name.

pub mod metrics;

use std::sync::Arc;

use millrace_kinesis::{API, Kinesis};
use millrace_tasks::restarting;

use crate::error::StartError;
use crate::metrics::Page;
use crate::services::context::Context;
use crate::services::service::{Description, Health, Service};

/// The events of SubscribeToShard may use `memory.limit` divided by this.
const EVENT_MEMORY_DIVISOR: u64 = 8;

#[derive(Default)]
pub struct Entry(Option<Arc<Kinesis>>);

impl Service for Entry {
    fn describe(&self) -> Description {
        Description { name: "Kinesis", settings: &["aws.kinesis."], reserved_topics: &[] }
    }

    fn start(&mut self, cx: &mut Context<'_>) -> Result<(), StartError> {
        let Some(aws) = &mut cx.aws else { return Ok(()) };

        let live = cx.broker.config.clone();
        let is_rate_limited = move || live.current().aws.kinesis_rate_limits;
        let events = usize::try_from(cx.config.memory_limit / EVENT_MEMORY_DIVISOR).unwrap_or(usize::MAX);
        let kinesis = Kinesis::new(aws.cluster.clone(), aws.volumes, is_rate_limited, events, cx.tasks.stop.clone());
        cx.tasks.background.spawn(restarting("kinesis-maintenance", kinesis.clone(), Kinesis::maintain));

        aws.apis.push(API.serve(&kinesis));
        self.0 = Some(kinesis);
        Ok(())
    }

    fn health(&self) -> Health {
        Health::running_if(self.0.is_some())
    }

    fn collect(&self, page: &mut Page<'_>) {
        if let Some(kinesis) = &self.0 {
            metrics::collect(page, kinesis);
        }
    }
}
