//! The state behind the Kafka APIs of the controller listener. It depends on no broker, not even the one in the same
//! process.

use std::sync::Arc;
use std::time::Duration;

use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_metadata::{Image, NodeId};
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::{DelegationTokenCache, SaslConfig, ScramCredentialCache};
use parking_lot::Mutex;

use super::Node;
use crate::Broker;
use crate::clock::Clock;
use crate::metrics::Metrics;
use crate::security::controller_auth::ControllerLogin;
use millrace_logging::Loggers;

/// A controller as its Kafka clients see it.
pub struct ControllerState {
    config: LiveConfig,
    controller: Arc<ControllerLink>,
    /// `None` if the listener has no SASL.
    login: Option<Arc<ControllerLogin>>,
    scram: Arc<ScramCredentialCache>,
    authorizer: Authorizer,
    tokens: DelegationTokenCache,
    quotas: Quotas,
    loggers: Arc<Loggers>,
    metrics: Metrics,
    /// The image that the fields above reflect.
    applied: Mutex<Arc<Image>>,
}

impl ControllerState {
    /// Nothing else may update `config`.
    pub fn new(
        config: LiveConfig,
        controller: Arc<ControllerLink>,
        login: Option<Arc<ControllerLogin>>,
        loggers: Arc<Loggers>,
    ) -> ControllerState {
        let current = config.current();
        ControllerState {
            config,
            controller,
            login,
            scram: Arc::new(ScramCredentialCache::new(rand::random())),
            authorizer: match &current.authorizer {
                Some(config) => Authorizer::acls(config.clone()),
                None => Authorizer::allow_all(),
            },
            tokens: DelegationTokenCache::new(current.delegation.secret.as_ref(), unix_time),
            quotas: Quotas::new(current.quota_windows),
            loggers,
            metrics: Metrics::default(),
            applied: Mutex::default(),
        }
    }

    /// The listener's SASL configuration, if it has SASL.
    pub fn sasl(&self) -> Option<SaslConfig> {
        self.login.as_ref().map(|login| login.sasl_config(self.scram.clone()))
    }

    /// Applies the controller's latest image. Each request calls this first, so it sees every change that was
    /// acknowledged here, and a controller without clients does no work for them.
    pub fn catch_up(&self) {
        let mut applied = self.applied.lock();
        let image = self.image();
        if Arc::ptr_eq(&applied, &image) {
            return;
        }

        self.config.update(&image);
        self.authorizer.follow(image.acls());
        self.authorizer.follow_topics(&image);
        if let Some(login) = &self.login {
            login.load_users(&self.scram, &image);
        }
        if !Arc::ptr_eq(applied.delegation_tokens(), image.delegation_tokens()) {
            self.tokens.update(image.delegation_tokens());
        }
        if !Arc::ptr_eq(applied.quotas(), image.quotas()) {
            self.quotas.update(image.quotas());
        }
        *applied = image;
    }
}

fn unix_time() -> Duration {
    Duration::from_millis(u64::try_from(Clock.now_ms()).unwrap_or_default())
}

impl Node for ControllerState {
    fn id(&self) -> NodeId {
        self.config.current().node_id
    }

    fn config(&self) -> &LiveConfig {
        &self.config
    }

    fn image(&self) -> Arc<Image> {
        self.controller.images().borrow().clone()
    }

    fn controller(&self) -> &ControllerLink {
        &self.controller
    }

    fn authorizer(&self) -> &Authorizer {
        &self.authorizer
    }

    fn tokens(&self) -> &DelegationTokenCache {
        &self.tokens
    }

    fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    fn loggers(&self) -> &Loggers {
        &self.loggers
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn as_broker(&self) -> Option<&Broker> {
        None
    }

    fn into_broker(self: Arc<Self>) -> Option<Arc<Broker>> {
        None
    }
}

impl std::fmt::Debug for ControllerState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerState").field("node_id", &self.id()).finish_non_exhaustive()
    }
}
