//! The paths and signatures of earlier releases.

pub use millrace_api::{
    acl_bindings as acls, authorization as access, broker_endpoints as nodes, config_changes, delayed_fetch as reads,
    delegation_tokens as delegation, topic_metadata as topics,
};
pub use millrace_config::topic_configs as topic_settings;
pub use millrace_core::{
    Broker, auto_create_topics as auto_create, broker, broker as answers, broker as assurance, clock,
    fetch_sessions as sessions, throttle,
};
pub use millrace_net as net;

pub mod api {
    pub use millrace_api::{Answer, Cx, dispatch, error_codes as codes, handlers::*, table, table::api_versions};
}

pub mod config {
    pub use millrace_config::{alter as change, describe as view, *};
}

pub mod glue {
    pub use millrace_core::coordinator::{OffsetsPartitions, offsets_topic as groups};
    pub use millrace_core::{directory_assignments::Directories, producer_id_blocks::ProducerIdBlocks};

    pub mod replication {
        pub use millrace_core::{metrics::Meters, replication::*, suspect_leaders::Suspects};
    }
}

pub mod login {
    pub use {millrace_api::authentication::*, millrace_core::metrics::Logins};
}

pub mod tls {
    pub use {millrace_core::security::controller_tls::NodeCertificates, millrace_net::tls::*};
}

pub(crate) mod in_metrics {
    use std::sync::Arc;

    use millrace_api::dispatch::Dispatcher;
    use millrace_cloudwatch::CloudWatch;
    use millrace_config::LiveConfig;
    pub use millrace_config::{Level, Names};
    use millrace_controller::ControllerLink;
    use millrace_core::Broker;
    pub use millrace_core::metrics::{Metrics, Requests, Spread};
    use millrace_firehose::Firehose;
    use millrace_kinesis::Kinesis;
    use millrace_lambda::Lambda;
    use millrace_net::Server;

    pub use self::BrokerSources as Serving;
    use crate::metrics::{Collector, NodeSources, Page, RunningBroker, Scraper};
    pub use crate::metrics::{NodeSources as Ground, ScrapeError as Silent};
    use crate::services::aws::{cloudwatch, firehose, kinesis, lambda};
    use crate::services::registry;

    #[derive(Clone)]
    pub struct BrokerSources {
        pub broker: Arc<Broker>,
        pub server: Arc<Server<Dispatcher>>,
        pub aws: Option<AwsSources>,
        pub registry: Option<Arc<millrace_registry::Port>>,
    }

    #[derive(Clone)]
    pub struct AwsSources {
        pub kinesis: Arc<Kinesis>,
        pub firehose: Arc<Firehose>,
        pub lambda: Arc<Lambda>,
        pub cloudwatch: Arc<CloudWatch>,
    }

    impl Collector for BrokerSources {
        fn collect(&self, page: &mut Page<'_>) {
            if let Some(aws) = &self.aws {
                kinesis::metrics::collect(page, &aws.kinesis);
                firehose::metrics::collect(page, &aws.firehose);
                lambda::metrics::collect(page, &aws.lambda);
            }
            if let Some(port) = &self.registry {
                registry::metrics::collect(page, port);
            }
        }

        fn collect_details(&self, page: &mut Page<'_>) {
            if let Some(aws) = &self.aws {
                cloudwatch::metrics::collect(page, &aws.cloudwatch);
            }
        }
    }

    #[doc(hidden)]
    impl Scraper {
        pub fn new(
            config: Arc<LiveConfig>,
            controller: Arc<ControllerLink>,
            sources: NodeSources,
            serving: Option<BrokerSources>,
        ) -> Scraper {
            let broker = serving.map(|it| RunningBroker {
                broker: it.broker.clone(),
                server: it.server.clone(),
                services: Arc::new(it),
            });
            Scraper::of_node(config, controller, sources, broker)
        }
    }
}

pub(crate) mod in_http {
    pub use crate::http::{HttpBindError as Taken, HttpServer as Pages};
}

pub(crate) mod in_run {
    pub use crate::run::file_limit as files;
    pub use millrace_logging as logging;
}

pub(crate) mod in_run_identity {
    pub use crate::run::identity::{ConfiguredDir as Place, configured_dirs as places};
}

pub(crate) mod in_telemetry {
    pub use millrace_core::metrics::Tracer;
}
