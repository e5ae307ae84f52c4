//! CloudWatch's PutMetricData.

pub mod metrics;

use std::sync::Arc;

use millrace_cloudwatch::{API, CloudWatch, ROUTES};

use crate::error::StartError;
use crate::metrics::Page;
use crate::services::context::Context;
use crate::services::service::{Description, Health, Service};

#[derive(Default)]
pub struct Entry(Option<Arc<CloudWatch>>);

impl Service for Entry {
    fn describe(&self) -> Description {
        Description { name: "CloudWatch", settings: &[], reserved_topics: &[] }
    }

    fn start(&mut self, cx: &mut Context<'_>) -> Result<(), StartError> {
        let Some(aws) = &mut cx.aws else { return Ok(()) };

        let cloudwatch = Arc::new(CloudWatch::default());

        aws.apis.push(API.serve(&cloudwatch));
        aws.apis.push(ROUTES.serve(&cloudwatch));
        self.0 = Some(cloudwatch);
        Ok(())
    }

    fn health(&self) -> Health {
        Health::running_if(self.0.is_some())
    }

    fn collect_details(&self, page: &mut Page<'_>) {
        if let Some(cloudwatch) = &self.0 {
            metrics::collect(page, cloudwatch);
        }
    }
}
