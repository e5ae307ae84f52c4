//! The settings with which workers and applications connect to a managed cluster.

use millrace_http::origin::Host;

use super::record::{Cluster, Node};
use super::service::Clusters;
use super::spec::Listener;
use super::{certificates, properties};
use crate::error::{Result, ensure};
use crate::iam;
use crate::settings::Settings;

impl Clusters {
    /// The settings that trust the managed cluster that `bootstrap_servers` names, if it names one.
    pub fn truststore(&self, bootstrap_servers: &str) -> Result<Option<Settings>> {
        let Some((_, cluster)) = self.listener(bootstrap_servers) else { return Ok(None) };

        let mut settings = Settings::default();
        settings.set("ssl.truststore.type", "PEM");
        settings.set("ssl.truststore.location", self.dir(&cluster).join(certificates::CA).display());
        portable(&cluster, settings).map(Some)
    }

    /// The client settings for the internal listener of the managed cluster that `bootstrap_servers` names.
    pub fn internal_client(&self, bootstrap_servers: &str) -> Result<Option<Settings>> {
        let Some((_, cluster)) = self.listener(bootstrap_servers) else { return Ok(None) };
        portable(&cluster, properties::admin(&cluster, &self.dir(&cluster))).map(Some)
    }

    /// Completes a Java client's settings with what its listener needs, if they name a managed cluster.
    pub fn complete(&self, given: Settings) -> Result<Settings> {
        let servers = given.get("bootstrap.servers").unwrap_or_default();
        let Some((listener, _)) = self.listener(servers) else { return Ok(given) };

        let (protocol, sasl): (_, &[_]) = match listener {
            Listener::Plaintext => return Ok(given),
            Listener::Tls => ("SSL", &[]),
            Listener::Scram => ("SASL_SSL", &[("sasl.mechanism", "SCRAM-SHA-512")]),
            Listener::Iam => ("SASL_SSL", &iam::SETTINGS),
        };

        let mut settings = Settings::default();
        settings.set("security.protocol", protocol);
        for (key, value) in sasl.iter() {
            settings.set(*key, value);
        }
        settings.trust_by_default(&self.truststore(servers)?.unwrap_or_default(), &given);
        settings.0.extend(given.0);
        Ok(settings)
    }

    /// The client settings for the IAM listener of a cluster.
    pub(crate) fn iam_client(&self, arn: &str) -> Result<Settings> {
        let cluster = self.store.find(arn)?;
        cluster.check_serving()?;
        ensure!(cluster.spec.listeners().contains(&Listener::Iam), "enable IAM on cluster {}", cluster.meta.name);

        let mut settings = Settings::default();
        settings.set("bootstrap.servers", cluster.bootstrap(Listener::Iam));
        self.complete(settings)
    }

    /// The listener of a managed cluster that `bootstrap_servers` names, and that cluster.
    fn listener(&self, bootstrap_servers: &str) -> Option<(Listener, Cluster)> {
        // Some of the brokers may have been removed since.
        bootstrap_servers.split(',').find_map(|server| self.listener_at(server.trim()))
    }

    fn listener_at(&self, server: &str) -> Option<(Listener, Cluster)> {
        let (host, port) = server.rsplit_once(':')?;
        let port: u16 = port.parse().ok()?;
        let is_local = self.kubernetes.is_none() && Host::parse(host) == Host::Loopback;

        self.store.list().into_iter().find_map(|cluster| {
            let is_named = |node: &&Node| {
                is_local
                    || cluster.host.eq_ignore_ascii_case(host)
                    || cluster.client_host(node).eq_ignore_ascii_case(host)
            };
            let has_port =
                |listener: &Listener| cluster.nodes.iter().filter(is_named).any(|it| it.port(*listener) == port);

            let listener = Listener::ALL.into_iter().find(has_port)?;
            Some((listener, cluster))
        })
    }
}

fn portable(cluster: &Cluster, settings: Settings) -> Result<Settings> {
    if cluster.driver.site().is_some() { settings.with_inline_stores() } else { Ok(settings) }
}
