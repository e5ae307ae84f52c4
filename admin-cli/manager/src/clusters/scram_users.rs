//! Keeps a cluster's SCRAM users equal to its secrets.

use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_security::sigv4::hash;

use super::aws_secrets::ScramSecret;
use super::certificates::node_name;
use super::record::{Cluster, ScramUser};
use super::service::Clusters;
use crate::error::{Result, ensure};
use crate::reconciler::{Next, Workload};
use crate::store::Store;

/// MSK's limit.
const MAX_USERS: usize = 1000;
/// How often secrets are read again, so that a rotated password applies.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Its own workload, so that a slow endpoint does not delay the restart of a broker.
pub struct ScramUsers(pub Arc<Clusters>);

impl Workload for ScramUsers {
    type Record = Cluster;

    fn store(&self) -> &Store<Cluster> {
        &self.0.store
    }

    async fn reconcile(&self, _: &str, cluster: Cluster) -> Result<Next> {
        if !cluster.scram_users.is_empty() && cluster.check_serving().is_ok() {
            self.0.refresh_scram_users(&cluster).await;
        }
        Ok(Next::Later)
    }
}

impl Clusters {
    /// Creates the secret's user, or updates it.
    pub(super) async fn associate(&self, cluster_arn: &str, secret_arn: &str) -> Result<()> {
        let secret = self.aws_secrets.scram_secret(secret_arn).await?;
        let _exclusive = self.scram_refreshes.lock().await;
        self.set_user(&self.store.find(cluster_arn)?, secret_arn, &secret).await
    }

    /// Deletes the secret's user.
    pub(super) async fn disassociate(&self, cluster_arn: &str, secret_arn: &str) -> Result<()> {
        let _exclusive = self.scram_refreshes.lock().await;
        let cluster = self.store.find(cluster_arn)?;
        ensure!(cluster.scram_users.contains_key(secret_arn), "the secret is not associated with the cluster");
        self.delete_user(&cluster, secret_arn).await
    }

    /// Completes interrupted changes, and applies changed secrets. A user whose secret is unreadable stays as it is.
    async fn refresh_scram_users(&self, cluster: &Cluster) {
        let mut refreshes = self.scram_refreshes.lock().await;
        refreshes.retain(|_, at| at.elapsed() < REFRESH_INTERVAL);
        let is_due = !refreshes.contains_key(cluster.meta.id());
        refreshes.entry(cluster.meta.id().to_owned()).or_insert_with(Instant::now);
        drop(refreshes);

        for (arn, _) in cluster.scram_users.iter().filter(|(_, user)| is_due || user.is_disassociated) {
            if let Err(error) = self.refresh_user(&cluster.meta.arn, arn).await {
                tracing::warn!("cluster {}: failed to update a SCRAM user: {error}", cluster.meta.name);
            }
        }
    }

    async fn refresh_user(&self, cluster_arn: &str, secret_arn: &str) -> Result<()> {
        let secret = self.aws_secrets.scram_secret(secret_arn).await;
        let _exclusive = self.scram_refreshes.lock().await;
        let cluster = self.store.find(cluster_arn)?;

        match cluster.scram_users.get(secret_arn) {
            None => Ok(()),
            Some(user) if user.is_disassociated => self.delete_user(&cluster, secret_arn).await,
            Some(_) => self.set_user(&cluster, secret_arn, &secret?).await,
        }
    }

    /// The record names a user before it exists, so that none is left behind.
    async fn set_user(&self, cluster: &Cluster, arn: &str, secret: &ScramSecret) -> Result<()> {
        let name = &secret.username;
        let known = cluster.scram_users.get(arn);
        let is_taken = cluster.scram_users.iter().any(|(other, user)| other != arn && user.name == *name);
        ensure!(!is_taken, "another secret of the cluster has the same username");
        ensure!(!name.contains(&node_name(cluster.meta.id())), "the username is that of the cluster's nodes");
        ensure!(known.is_some() || cluster.scram_users.len() < MAX_USERS, "a cluster has at most {MAX_USERS} secrets");

        let fingerprint = Some(hash([cluster.meta.id(), name, secret.password.expose()].join("\0").as_bytes()));
        let user = ScramUser { name: name.clone(), fingerprint, is_disassociated: false };
        if known == Some(&user) {
            return Ok(());
        }

        let admin = self.admin(cluster).await?;
        if let Some(renamed) = known.filter(|known| known.name != *name) {
            admin.delete_user(&renamed.name).await?;
        }
        self.record_user(cluster, arn, Some(ScramUser { fingerprint: None, ..user.clone() }))?;
        admin.set_password(name, &secret.password).await?;
        self.record_user(cluster, arn, Some(user))
    }

    async fn delete_user(&self, cluster: &Cluster, arn: &str) -> Result<()> {
        let Some(user) = cluster.scram_users.get(arn) else { return Ok(()) };

        self.record_user(cluster, arn, Some(ScramUser { is_disassociated: true, ..user.clone() }))?;
        self.admin(cluster).await?.delete_user(&user.name).await?;
        self.record_user(cluster, arn, None)
    }

    fn record_user(&self, cluster: &Cluster, arn: &str, user: Option<ScramUser>) -> Result<()> {
        self.store.set(&cluster.meta.name, |stored| match user {
            Some(user) => drop(stored.scram_users.insert(arn.to_owned(), user)),
            None => drop(stored.scram_users.remove(arn)),
        })
    }
}
