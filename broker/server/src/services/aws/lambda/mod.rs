//! Event source mappings.

pub mod metrics;

use std::sync::Arc;

use millrace_lambda::{API, Lambda};

use crate::error::StartError;
use crate::metrics::Page;
use crate::services::context::Context;
use crate::services::service::{Description, Health, Service};

#[derive(Default)]
pub struct Entry(Option<Arc<Lambda>>);

impl Service for Entry {
    fn describe(&self) -> Description {
        Description { name: "event source mappings", settings: &["aws.lambda."], reserved_topics: &[] }
    }

    fn start(&mut self, cx: &mut Context<'_>) -> Result<(), StartError> {
        let Some(aws) = &mut cx.aws else { return Ok(()) };

        let lambda = Lambda::new(aws.cluster.clone(), aws.outputs(&cx.config)?, cx.config.aws.lambda_memory_bytes);
        cx.tasks.supervise("lambda-supervisor", lambda.clone());

        aws.apis.push(API.serve(&lambda));
        self.0 = Some(lambda);
        Ok(())
    }

    fn health(&self) -> Health {
        Health::running_if(self.0.is_some())
    }

    fn collect(&self, page: &mut Page<'_>) {
        if let Some(lambda) = &self.0 {
            metrics::collect(page, lambda);
        }
    }
}
