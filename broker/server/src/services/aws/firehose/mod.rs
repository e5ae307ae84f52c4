//! Firehose.

pub mod metrics;

use std::net::Ipv4Addr;
use std::sync::Arc;

use millrace_firehose::{API, Firehose, Schemas, rotate_keys};
use millrace_metadata::document::FIREHOSE_TOPIC_PREFIX;
use millrace_registry::Caller;
use millrace_registry::client::Client;
use millrace_security::Principal;
use millrace_tasks::restarting;

use crate::error::StartError;
use crate::metrics::Page;
use crate::services::context::{Context, Started};
use crate::services::service::{Description, Health, Service};

/// The user as whom Firehose reads schemas. AWS has this name for the service.
const FIREHOSE_USER: &str = "firehose.amazonaws.com";

#[derive(Default)]
pub struct Entry(Option<Arc<Firehose>>);

impl Service for Entry {
    fn describe(&self) -> Description {
        Description {
            name: "Firehose",
            settings: &["aws.firehose.", "aws.glue.", "aws.opensearch.", "aws.s3."],
            reserved_topics: &[FIREHOSE_TOPIC_PREFIX],
        }
    }

    fn start(&mut self, cx: &mut Context<'_>) -> Result<(), StartError> {
        let Some(aws) = &mut cx.aws else { return Ok(()) };

        let firehose = Firehose::new(aws.cluster.clone(), aws.outputs(&cx.config)?, schemas(&cx.started)?);
        let firehose = firehose.map_err(|why| StartError::part("Firehose", why))?;
        cx.tasks.supervise("firehose-supervisor", firehose.clone());
        cx.tasks.background.spawn(restarting("firehose-key-rotation", firehose.clone(), rotate_keys));

        aws.apis.push(API.serve(&firehose));
        self.0 = Some(firehose);
        Ok(())
    }

    fn health(&self) -> Health {
        Health::running_if(self.0.is_some())
    }

    fn collect(&self, page: &mut Page<'_>) {
        if let Some(firehose) = &self.0 {
            metrics::collect(page, firehose);
        }
    }
}

/// Any broker may own a delivery, so its registry needs no listener.
fn schemas(started: &Started) -> Result<Schemas, StartError> {
    if let Some(client) = &started.external_registry {
        return Ok(Schemas::External(Arc::new(client.clone())));
    }

    let registry =
        started.registry.clone().ok_or_else(|| StartError::part("Firehose", "the schema registry must start first"))?;
    let caller = Caller { principal: Principal::user(FIREHOSE_USER), address: Ipv4Addr::LOCALHOST.into() };
    Ok(Schemas::Own(Arc::new(Client::local(registry, caller))))
}
