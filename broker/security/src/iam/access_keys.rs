//! The access key file, which uses AWS's field names:
//!
//! ```json
//! {
//!   "ClusterArn": "arn:aws:kafka:eu-west-1:123456789012:cluster/orders/9f0c1b52-2",
//!   "AccessKeys": [{"UserName": "alice", "AccessKeyId": "AKIA…", "SecretAccessKey": "…"}],
//!   "Users": [{"UserName": "alice", "PolicyDocument": {"Statement": […]}}]
//! }
//! ```
//! Only `AccessKeys` is required. A user can have several keys, for rotation. A `PolicyDocument` beside a key also belongs
//! to the user, but disappears with that key. `ClusterArn` or any policy turns policies on: a user without one then needs an ACL.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use millrace_metadata::acl::{Operation, ResourceKind};
use ring::hmac;
use serde_json::Value;
use thiserror::Error;

use super::json::Object;
use super::policy::{ArnPrefixes, Policy};
use super::wildcard::Pattern;

/// SigV4 prepends this to the secret to form the first signing key.
const SECRET_PREFIX: &str = "AWS4";

/// An invalid access key file. The message never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct AccessKeysError(String);

/// Access keys and their users' policies. Can be reloaded while in use.
#[derive(Default)]
pub struct AccessKeys {
    table: ArcSwap<Table>,
    /// Incremented by each reload.
    version: AtomicU64,
    /// Replaces the file's `ClusterArn` in policies, because the manager and all its clusters share one file.
    managed_arn: Option<String>,
}

#[derive(Default)]
struct Table {
    keys: BTreeMap<String, Key>,
    /// Signs for unknown key ids, so that they take as long as known ones.
    dummy: Signer,
    /// Users with an active key, and their policy if they have one.
    users: BTreeMap<Arc<str>, Option<Policy>>,
    /// Hosts that requests may be signed for. Empty allows any host.
    hosts: Vec<Pattern>,
    /// The file has `ClusterArn` or a policy.
    uses_policies: bool,
    /// The region and account of `ClusterArn`.
    location: Option<(String, String)>,
}

struct Key {
    user: Arc<str>,
    signer: Signer,
}

/// A secret access key, kept only as an HMAC key so that it cannot be printed.
#[derive(Clone)]
pub struct Signer(hmac::Key);

impl Default for Signer {
    fn default() -> Self {
        Self::new("")
    }
}

impl Signer {
    pub fn new(secret: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, format!("{SECRET_PREFIX}{secret}").as_bytes()))
    }

    /// Detects a changed secret.
    fn fingerprint(&self) -> hmac::Tag {
        hmac::sign(&self.0, b"fingerprint")
    }

    /// Derives the SigV4 signing key by chaining an HMAC over each part of the credential scope.
    pub fn derive(&self, scope: &[&str]) -> hmac::Key {
        let next =
            |key: hmac::Key, part: &&str| hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        scope.iter().fold(self.0.clone(), next)
    }
}

/// The access key that a connection or a request authenticated with.
pub struct AuthenticatedKey {
    keys: Arc<AccessKeys>,
    id: String,
    user: Arc<str>,
    fingerprint: hmac::Tag,
    /// The [`AccessKeys::version`] at which the key was last found valid. `u64::MAX` before the first check.
    valid_at: AtomicU64,
}

impl fmt::Debug for AuthenticatedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AuthenticatedKey").field(&self.id).finish()
    }
}

impl AuthenticatedKey {
    pub(crate) fn new(keys: &Arc<AccessKeys>, id: &str, user: Arc<str>, signer: &Signer) -> AuthenticatedKey {
        AuthenticatedKey {
            keys: keys.clone(),
            id: id.to_owned(),
            user,
            fingerprint: signer.fingerprint(),
            valid_at: AtomicU64::new(u64::MAX),
        }
    }

    pub(crate) fn user(&self) -> &str {
        &self.user
    }

    /// Whether the file still has the key, with the same user and secret.
    pub fn is_unchanged(&self) -> bool {
        let (user, signer) = self.keys.find(&self.id);
        user.as_ref() == Some(&self.user) && signer.fingerprint().as_ref() == self.fingerprint.as_ref()
    }

    /// Whether the key would still authenticate a Kafka client. Two atomic loads unless the file has changed.
    pub(crate) fn is_valid(&self) -> bool {
        let version = self.keys.version();
        if self.valid_at.load(Ordering::Relaxed) == version {
            return true;
        }

        let is_valid = self.is_unchanged() && self.keys.allows_connect(&self.user);
        if is_valid {
            self.valid_at.store(version, Ordering::Relaxed);
        }
        is_valid
    }
}

/// The access key file's decision on an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IamDecision {
    /// The user has no active key any more.
    NoKey,
    /// The file uses no policies: the authorizer decides, and allows everything if none is configured.
    Open,
    /// The file uses policies, and the user has none: only an ACL authorizer can allow anything.
    NoPolicy,
    /// The user's policy decides.
    Policy(bool),
}

impl fmt::Debug for AccessKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.table.load().users.keys()).finish()
    }
}

impl AccessKeys {
    /// Parses the access key file.
    ///
    /// # Errors
    /// The file is malformed or uses an unsupported feature.
    pub fn read(text: &str) -> Result<Self, AccessKeysError> {
        Self::read_for(text, None)
    }

    /// As [`AccessKeys::read`]. With `managed_arn`, the file is a manager's, and its policies apply to that cluster.
    pub fn read_for(text: &str, managed_arn: Option<&str>) -> Result<Self, AccessKeysError> {
        let table = ArcSwap::from_pointee(table(text, managed_arn)?);
        Ok(Self { table, version: AtomicU64::new(0), managed_arn: managed_arn.map(str::to_owned) })
    }

    /// Whether the file is a manager's and has no policies. Each key then has every right on that manager.
    pub(crate) fn are_manager_admins(&self) -> bool {
        self.managed_arn.is_some() && !self.uses_policies()
    }

    /// A host that requests may be signed for. `None` if the file allows any.
    pub fn example_host(&self) -> Option<String> {
        self.table.load().hosts.first().map(|pattern| pattern.example("manager"))
    }

    /// The user that a request with this key id claims to be.
    pub fn claimed_user(&self, id: &str) -> Option<Arc<str>> {
        self.find(id).0
    }

    /// Reloads the file. On error the previous keys stay in use.
    ///
    /// # Errors
    /// As [`AccessKeys::read`].
    pub fn replace(&self, text: &str) -> Result<(), AccessKeysError> {
        self.table.store(Arc::new(table(text, self.managed_arn.as_deref())?));
        self.version.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Changes with each successful [`AccessKeys::replace`].
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the key's user and signer. An unknown id gets a dummy signer, so that timing does not reveal it.
    pub(crate) fn find(&self, id: &str) -> (Option<Arc<str>>, Signer) {
        let table = self.table.load();
        let key = table.keys.get(id);
        (key.map(|key| key.user.clone()), key.map_or(&table.dummy, |key| &key.signer).clone())
    }

    /// Whether this cluster accepts requests signed for `host`.
    pub(crate) fn accepts_host(&self, host: &str) -> bool {
        let table = self.table.load();
        let host = host.to_ascii_lowercase();
        table.hosts.is_empty() || table.hosts.iter().any(|pattern| pattern.matches(&host))
    }

    /// False if the user has a policy that does not allow `kafka-cluster:Connect`.
    pub(crate) fn allows_connect(&self, user: &str) -> bool {
        self.evaluate(user, Policy::allows_connect) != IamDecision::Policy(false)
    }

    pub(crate) fn decide(&self, user: &str, operation: Operation, kind: ResourceKind, name: &str) -> IamDecision {
        self.evaluate(user, |policy| policy.decide(operation, kind, name))
    }

    /// Like [`AccessKeys::decide`], for any resource name. See [`Policy::allows_any`].
    pub(crate) fn decide_any(
        &self,
        user: &str,
        operation: Operation,
        kind: ResourceKind,
        placeholder: &str,
    ) -> IamDecision {
        self.evaluate(user, |policy| policy.allows_any(operation, kind, placeholder))
    }

    pub(crate) fn decide_action(&self, user: &str, action: &str, arn: &str) -> IamDecision {
        self.evaluate(user, |policy| policy.allows_action(action, arn))
    }

    /// The region and account of `ClusterArn`.
    pub fn location(&self) -> Option<(String, String)> {
        self.table.load().location.clone()
    }

    /// Whether users need a policy or an ACL.
    pub fn uses_policies(&self) -> bool {
        self.table.load().uses_policies
    }

    fn evaluate(&self, user: &str, check: impl FnOnce(&Policy) -> bool) -> IamDecision {
        let table = self.table.load();
        match table.users.get(user) {
            None => IamDecision::NoKey,
            Some(None) if table.uses_policies => IamDecision::NoPolicy,
            Some(None) => IamDecision::Open,
            Some(Some(policy)) => IamDecision::Policy(check(policy)),
        }
    }
}

fn table(text: &str, managed_arn: Option<&str>) -> Result<Table, AccessKeysError> {
    let value: Value = serde_json::from_str(text).map_err(|error| {
        // serde's own message could quote a secret.
        AccessKeysError(format!("invalid JSON at line {}, column {}", error.line(), error.column()))
    })?;
    read(&value, managed_arn).map_err(AccessKeysError)
}

fn read(value: &Value, managed_arn: Option<&str>) -> Result<Table, String> {
    let file = Object::read(value, "the file", &["ClusterArn", "Hosts", "AccessKeys", "Users"])?;
    let resources = match file.optional("ClusterArn")? {
        Some(arn) => Some(ArnPrefixes::of(arn).ok_or_else(|| {
            format!("{} is not arn:aws:kafka:<region>:<account>:cluster/<name>/<id>", file.path("ClusterArn"))
        })?),
        None => None,
    };

    let mut table = Table { uses_policies: resources.is_some(), ..Table::default() };
    let resources = match managed_arn {
        Some(arn) => Some(ArnPrefixes::of(arn).ok_or("managed.cluster.arn is not the ARN of a cluster")?),
        None => resources,
    };
    let mut fields = file.optional("ClusterArn")?.unwrap_or_default().split(':').skip(3).map(str::to_owned);
    table.location = fields.next().zip(fields.next());
    if file.get("Hosts").is_some() {
        table.hosts = file.strings("Hosts")?.into_iter().map(|host| Pattern::new(&host.to_ascii_lowercase())).collect();
    }

    let keys = file.get("AccessKeys").and_then(Value::as_array);
    let keys = keys.ok_or_else(|| format!("{} is not an array", file.path("AccessKeys")))?;
    for (i, key) in keys.iter().enumerate() {
        table.add(key, format!("AccessKeys[{i}]"), resources.as_ref())?;
    }

    let users = file
        .get("Users")
        .map(|users| users.as_array().ok_or_else(|| format!("{} is not an array", file.path("Users"))));
    for (i, user) in users.transpose()?.into_iter().flatten().enumerate() {
        let user = Object::read(user, format!("Users[{i}]"), &["UserName", "PolicyDocument"])?;
        table.add_user(&user, resources.as_ref())?;
    }

    let owners: BTreeSet<Arc<str>> = table.keys.values().map(|key| key.user.clone()).collect();
    table.users.retain(|user, _| owners.contains(user));
    Ok(table)
}

/// The fields that `aws iam create-access-key` prints, plus the user's policy.
const FIELDS: [&str; 6] = ["UserName", "AccessKeyId", "SecretAccessKey", "Status", "CreateDate", "PolicyDocument"];

impl Table {
    fn add(&mut self, value: &Value, at: String, resources: Option<&ArnPrefixes>) -> Result<(), String> {
        let key = Object::read(value, at, &FIELDS)?;
        let user = key.text("UserName")?;
        let id = key.text("AccessKeyId")?;
        let secret = key.text("SecretAccessKey")?;
        let active = match key.optional("Status")? {
            None | Some("Active") => true,
            Some("Inactive") => false,
            Some(_) => return Err(format!("{} is neither Active nor Inactive", key.path("Status"))),
        };
        if id.contains('/') {
            return Err(format!("{} must not contain /", key.path("AccessKeyId")));
        }

        let user: Arc<str> = user.into();
        if self.keys.contains_key(id) {
            return Err(format!("{} is a duplicate", key.path("AccessKeyId")));
        }

        if active {
            self.keys.insert(id.to_owned(), Key { user, signer: Signer::new(secret) });
        }
        self.add_user(&key, resources)
    }

    /// Adds the user that `entry` names, and its policy if `entry` has one.
    fn add_user(&mut self, entry: &Object<'_>, resources: Option<&ArnPrefixes>) -> Result<(), String> {
        let policy = self.users.entry(entry.text("UserName")?.into()).or_default();
        if let Some(document) = entry.get("PolicyDocument") {
            let path = entry.path("PolicyDocument");
            self.uses_policies = true;
            policy.get_or_insert_default().add(document, path, resources)?;
        }
        Ok(())
    }
}
