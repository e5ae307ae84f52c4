//! The paths and signatures of earlier releases.

use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use millrace_client::{ClientConfig, Connection, Error};
use millrace_config::BrokerConfig;
use millrace_groups::GroupCoordinator;
use millrace_leases::LeaseCoordinator;
use millrace_link::Links;
use millrace_logging::Loggers;
use millrace_metadata::{BrokerImage, Image, NodeId};
use millrace_net::ResponseMemory;
use millrace_net::tls::TlsListeners;
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::DelegationTokenCache;
use millrace_share::ShareCoordinator;
use millrace_transactions::{ProducerIds, TransactionCoordinator};
use tokio::sync::{Semaphore, watch};

use crate::fetch_sessions::FetchSessions;
use crate::metrics::ReplicationMetrics;
use crate::peers::{Lane, Peers};
use crate::replication::suspect_leaders::SuspectLeaders;
use crate::replication::throttle::Throttles;
use crate::service_hooks::aws_consumers::AwsConsumers;
use crate::service_hooks::schema_ids::SchemaIds;
use crate::share::partitions::Registry;
use crate::{Broker, LeaderLease};

pub use crate::broker::auto_create_topics;
pub use crate::metrics::client_telemetry;
pub use crate::node::quotas;
pub use crate::replication::suspect_leaders;
pub use crate::replication::throttle;
pub use crate::service_hooks::aws_consumers;
pub use crate::service_hooks::schema_ids;
pub use crate::share::partitions as share_partitions;
pub use crate::storage::cleaner as log_cleaner;
pub use crate::storage::directory_assignments;
pub use crate::storage::integrity;
pub use crate::tiering::bucket;
pub use crate::tiering::report as tiering_report;
pub use crate::transactions::producer_id_blocks;
pub use millrace_logging as logging;
pub use millrace_regex as pattern;

pub use crate::LeaderLease as Agreed;

/// Further handles of the parts that were fields of [`Broker`]. The deprecation keeps this workspace from using them.
pub struct BrokerFields {
    #[deprecated]
    pub groups: GroupCoordinator,
    #[deprecated]
    pub transactions: TransactionCoordinator,
    #[deprecated]
    pub share_coordinator: ShareCoordinator,
    #[deprecated]
    pub leases: LeaseCoordinator,
    #[deprecated]
    pub share_partitions: Arc<Registry>,
    #[deprecated]
    pub sessions: Arc<FetchSessions>,
    #[deprecated]
    pub response_memory: Arc<ResponseMemory>,
    #[deprecated]
    pub aws_consumers: Arc<dyn AwsConsumers>,
    #[deprecated]
    pub schema_ids: Arc<OnceLock<Weak<dyn SchemaIds>>>,
    #[deprecated]
    pub links: Arc<OnceLock<Weak<Links>>>,
    #[deprecated]
    pub authorizer: Arc<Authorizer>,
    #[deprecated]
    pub tokens: Arc<DelegationTokenCache>,
    #[deprecated]
    pub quotas: Arc<Quotas>,
    #[deprecated]
    pub tls: Arc<TlsListeners>,
    #[deprecated]
    pub replication_metrics: Arc<ReplicationMetrics>,
    #[deprecated]
    pub throttles: Arc<Throttles>,
    #[deprecated]
    pub suspects: Arc<SuspectLeaders>,
    #[deprecated]
    pub epoch: watch::Receiver<i64>,
    #[deprecated]
    pub applied_index: watch::Receiver<u64>,
    #[deprecated]
    pub lease: watch::Receiver<LeaderLease>,
    #[deprecated]
    pub peers: Arc<Peers>,
    #[deprecated]
    pub producer_ids: Arc<ProducerIds>,
    #[deprecated]
    pub loggers: Arc<Loggers>,
    #[deprecated]
    pub validation_permits: Arc<Semaphore>,
}

#[doc(hidden)]
impl Deref for Broker {
    type Target = BrokerFields;

    #[expect(deprecated)]
    fn deref(&self) -> &BrokerFields {
        self.former.get_or_init(|| BrokerFields {
            groups: self.coordinators.groups.clone(),
            transactions: self.coordinators.transactions.clone(),
            share_coordinator: self.coordinators.share.clone(),
            leases: self.coordinators.leases.clone(),
            share_partitions: self.fetch.share_partitions.clone(),
            sessions: self.fetch.sessions.clone(),
            response_memory: self.fetch.response_memory.clone(),
            aws_consumers: self.hooks.aws_consumers.clone(),
            schema_ids: self.hooks.schema_ids.clone(),
            links: self.hooks.links.clone(),
            authorizer: self.security.authorizer.clone(),
            tokens: self.security.tokens.clone(),
            quotas: self.security.quotas.clone(),
            tls: self.security.tls.clone(),
            replication_metrics: self.replication.metrics.clone(),
            throttles: self.replication.throttles.clone(),
            suspects: self.replication.suspects.clone(),
            epoch: self.epoch.clone(),
            applied_index: self.applied_index.clone(),
            lease: self.lease.clone(),
            peers: self.peers.clone(),
            producer_ids: self.producer_ids.clone(),
            loggers: self.loggers.clone(),
            validation_permits: self.validation_permits.clone(),
        })
    }
}

#[doc(hidden)]
impl Broker {
    pub async fn call_peer<T, F: Future<Output = Result<T, Error>>>(
        &self,
        node: i32,
        lane: Lane,
        request: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, String> {
        self.send_to_peer(node, lane, request).await.map_err(|error| error.to_string())
    }
}

#[doc(hidden)]
impl Peers {
    pub async fn call<T, F: Future<Output = Result<T, Error>>>(
        &self,
        config: &BrokerConfig,
        tls: &TlsListeners,
        images: watch::Receiver<Arc<Image>>,
        node: NodeId,
        lane: Lane,
        request: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, String> {
        let lease = self.lease(config, tls, &images, node, lane).await.map_err(|error| error.to_string())?;
        let response = lease.run(request).await.map_err(|error| error.to_string())?;
        response.map_err(|error| error.to_string())
    }
}

pub(crate) mod in_internal_topics {
    use millrace_metadata::ErrorCode;
    use millrace_metadata::names::CONSUMER_OFFSETS;

    pub async fn ensure_topic(broker: &crate::Broker) -> Result<(), ErrorCode> {
        crate::coordinator::internal_topics::ensure(broker, CONSUMER_OFFSETS).await
    }
}

pub(crate) mod in_peers {
    use super::*;

    pub async fn connect(
        broker: &BrokerImage,
        client_id: String,
        config: &BrokerConfig,
        tls: &TlsListeners,
    ) -> Result<Connection, String> {
        let client = Arc::new(client_config(broker, client_id, config, tls)?);
        Connection::open(&client.bootstrap_servers, &client).await.map_err(|error| error.to_string())
    }

    pub fn client_config(
        broker: &BrokerImage,
        client_id: String,
        config: &BrokerConfig,
        tls: &TlsListeners,
    ) -> Result<ClientConfig, String> {
        crate::peers::client_settings(broker, client_id, config, tls).map_err(|error| error.to_string())
    }
}

pub(crate) mod in_broker {
    pub use crate::broker::LeaderLease as Agreed;
}

pub(crate) mod in_coordinator {
    pub use crate::coordinator::{InternalLog as OffsetsPartitions, internal_topics as offsets_topic};
}

pub(crate) mod in_fetch_sessions {
    pub use crate::fetch_sessions::{
        FetchContext as Context, PartitionMap as Parts, PartitionRequest as Wanted, SessionRequest as Ask,
        SessionResponse as Verdict,
    };
}

pub(crate) mod in_metrics {
    pub use crate::metrics::{
        AuthenticationCounts as Logins, HistogramSnapshot as Spread, ReplicationMetrics as Meters,
        RequestMetrics as Requests, TracedRequest as Traced,
    };
}

pub(crate) mod in_metrics_requests {
    pub use crate::metrics::requests::{RequestMetrics as Requests, api_slot as place};
}

pub(crate) mod in_replication_suspect_leaders {
    pub use crate::replication::suspect_leaders::SuspectLeaders as Suspects;
}

pub(crate) mod in_replication_throttle {
    pub use crate::replication::throttle::{CatchUpThrottle as Pace, is_throttled_replica as lists};
}

pub(crate) mod in_storage {
    pub use crate::backup::{Backups, Listing};
}

pub(crate) mod in_storage_directory_assignments {
    pub use crate::storage::directory_assignments::DirectoryAssignments as Directories;
}
