//! Builds a [`Broker`] from the parts that startup has opened.

use std::sync::Arc;

use millrace_config::{BrokerConfig, LiveConfig};
use millrace_controller::ControllerLink;
use millrace_logging::Loggers;
use millrace_metadata::Image;
use millrace_net::ResponseMemory;
use millrace_replica::ReplicaManager;
use millrace_transactions::ProducerIds;
use tokio::sync::{Semaphore, watch};

use super::leader_lease::LeaderLease;
use crate::clock::Clock;
use crate::coordinator::Coordinators;
use crate::fetch_sessions::FetchSessions;
use crate::security::Security;
use crate::service_hooks::ServiceHooks;
use crate::service_hooks::aws_consumers::AwsConsumers;
use crate::tiering::bucket::Tiering;
use crate::transactions::producer_id_blocks::ProducerIdBlocks;
use crate::{Broker, FetchState};

/// Responses queued for slow clients may use `memory.limit` divided by this.
const RESPONSE_MEMORY_DIVISOR: usize = 4;

pub struct BrokerParts {
    pub config: Arc<LiveConfig>,
    pub controller: Arc<ControllerLink>,
    pub epoch: watch::Receiver<i64>,
    pub images: watch::Receiver<Arc<Image>>,
    pub applied_index: watch::Receiver<u64>,
    pub lease: watch::Receiver<LeaderLease>,
    pub replicas: Arc<ReplicaManager>,
    pub tiering: Option<Arc<Tiering>>,
    pub coordinators: Coordinators,
    pub security: Security,
    pub aws_consumers: Arc<dyn AwsConsumers>,
    pub loggers: Arc<Loggers>,
}

impl Broker {
    /// `config` has the settings at startup.
    pub fn new(config: &BrokerConfig, parts: BrokerParts) -> Broker {
        let response_bytes = usize::try_from(config.memory_limit).unwrap_or(usize::MAX) / RESPONSE_MEMORY_DIVISOR;
        let fetch = FetchState {
            sessions: Arc::new(FetchSessions::new(config.fetch_session_slots, rand::random())),
            share_partitions: Arc::default(),
            response_memory: Arc::new(ResponseMemory::new(response_bytes)),
        };
        let hooks = ServiceHooks {
            aws_consumers: parts.aws_consumers,
            schema_ids: Arc::default(),
            links: Arc::default(),
            readiness: Default::default(),
            restart_waits_for: watch::Sender::new(None),
        };
        let id_blocks = ProducerIdBlocks::new(parts.controller.clone(), config.node_id, parts.epoch.clone());

        Broker {
            node_id: config.node_id,
            cluster_id: parts.controller.cluster_id().to_owned(),
            config: parts.config,
            clock: Clock,
            controller: parts.controller,
            images: parts.images,
            replicas: parts.replicas,
            coordinators: parts.coordinators,
            fetch,
            replication: Default::default(),
            security: parts.security,
            storage: Arc::default(),
            backups: Default::default(),
            tiering: parts.tiering,
            hooks,
            metrics: Default::default(),
            tracer: Arc::default(),
            epoch: parts.epoch,
            applied_index: parts.applied_index,
            lease: parts.lease,
            peers: Arc::default(),
            producer_ids: Arc::new(ProducerIds::new(id_blocks)),
            loggers: parts.loggers,
            validation_permits: Arc::new(Semaphore::new(half_of_the_cores())),
            former: Default::default(),
        }
    }
}

fn half_of_the_cores() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2))
}
