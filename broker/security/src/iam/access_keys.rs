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
//! to the user, but disappears with that key. `ClusterArn` turns policies on: a user without one then needs an ACL.

use std::cell::Cell;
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
use super::policy::{Policy, Resources};
use super::wildcard::Pattern;

/// SigV4 prepends this to the secret to form the first signing key.
const BEFORE_SECRETS: &str = "AWS4";

/// An invalid access key file. The message never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct KeysError(String);

/// Access keys and their users' policies. Can be reloaded while in use.
#[derive(Default)]
pub struct AccessKeys {
    table: ArcSwap<Table>,
    /// Incremented by each reload.
    turn: AtomicU64,
}

#[derive(Default)]
struct Table {
    keys: BTreeMap<String, Key>,
    /// Signs for unknown key ids, so that they take as long as known ones.
    nobody: Signer,
    /// Users with an active key, and their policy if they have one.
    users: BTreeMap<Arc<str>, Option<Policy>>,
    /// Hosts that requests may be signed for. Empty allows any host.
    hosts: Vec<Pattern>,
    /// The file has `ClusterArn`.
    uses_policies: bool,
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
    fn new(secret: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, format!("{BEFORE_SECRETS}{secret}").as_bytes()))
    }

    /// Detects a changed secret.
    fn fingerprint(&self) -> hmac::Tag {
        hmac::sign(&self.0, b"fingerprint")
    }

    /// Derives the SigV4 signing key by chaining an HMAC over each part of the credential scope.
    pub fn derived(&self, words: &[&str]) -> hmac::Key {
        let next =
            |key: hmac::Key, word: &&str| hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, word.as_bytes()).as_ref());
        words.iter().fold(self.0.clone(), next)
    }
}

/// The access key that a connection authenticated with.
pub struct KeyUse {
    keys: Arc<AccessKeys>,
    id: String,
    user: Arc<str>,
    fingerprint: hmac::Tag,
    /// The [`AccessKeys::version`] at which the key was last found valid.
    valid_at: Cell<Option<u64>>,
}

impl fmt::Debug for KeyUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeyUse").field(&self.id).finish()
    }
}

impl KeyUse {
    pub(crate) fn new(keys: &Arc<AccessKeys>, id: &str, user: Arc<str>, signer: &Signer) -> KeyUse {
        KeyUse {
            keys: keys.clone(),
            id: id.to_owned(),
            user,
            fingerprint: signer.fingerprint(),
            valid_at: Cell::new(None),
        }
    }

    pub(crate) fn user(&self) -> &str {
        &self.user
    }

    /// Whether the key would still authenticate the user. One atomic load unless the file has changed.
    pub(crate) fn is_valid(&self) -> bool {
        let turn = Some(self.keys.turn());
        if self.valid_at.get() != turn {
            let (user, signer) = self.keys.find(&self.id);
            let same = user.as_ref() == Some(&self.user) && signer.fingerprint().as_ref() == self.fingerprint.as_ref();
            self.valid_at.set(turn.filter(|_| same && self.keys.lets_in(&self.user)));
        }
        self.valid_at.get() == turn
    }
}

/// The access key file's decision on an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ruling {
    /// The user has no active key any more.
    Gone,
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
    pub fn read(text: &str) -> Result<Self, KeysError> {
        Ok(Self { table: ArcSwap::from_pointee(table(text)?), turn: AtomicU64::new(0) })
    }

    /// Reloads the file. On error the previous keys stay in use.
    ///
    /// # Errors
    /// As [`AccessKeys::read`].
    pub fn replace(&self, text: &str) -> Result<(), KeysError> {
        self.table.store(Arc::new(table(text)?));
        self.turn.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Changes with each successful [`AccessKeys::replace`].
    pub(crate) fn turn(&self) -> u64 {
        self.turn.load(Ordering::Acquire)
    }

    /// Returns the key's user and signer. An unknown id gets a dummy signer, so that timing does not reveal it.
    pub(crate) fn find(&self, id: &str) -> (Option<Arc<str>>, Signer) {
        let table = self.table.load();
        let key = table.keys.get(id);
        (key.map(|key| key.user.clone()), key.map_or(&table.nobody, |key| &key.signer).clone())
    }

    /// Whether this cluster accepts requests signed for `host`.
    pub(crate) fn are_for(&self, host: &str) -> bool {
        let table = self.table.load();
        let host = host.to_ascii_lowercase();
        table.hosts.is_empty() || table.hosts.iter().any(|pattern| pattern.fits(&host))
    }

    /// False if the user has a policy that does not allow `kafka-cluster:Connect`.
    pub(crate) fn lets_in(&self, user: &str) -> bool {
        self.rule(user, Policy::lets_in) != Ruling::Policy(false)
    }

    pub(crate) fn decide(&self, user: &str, operation: Operation, kind: ResourceKind, name: &str) -> Ruling {
        self.rule(user, |policy| policy.decide(operation, kind, name))
    }

    /// Like [`AccessKeys::decide`], for any resource name. See [`Policy::allows_any`].
    pub(crate) fn decide_any(&self, user: &str, operation: Operation, kind: ResourceKind, filling: &str) -> Ruling {
        self.rule(user, |policy| policy.allows_any(operation, kind, filling))
    }

    fn rule(&self, user: &str, ask: impl FnOnce(&Policy) -> bool) -> Ruling {
        let table = self.table.load();
        match table.users.get(user) {
            None => Ruling::Gone,
            Some(None) if table.uses_policies => Ruling::NoPolicy,
            Some(None) => Ruling::Open,
            Some(Some(policy)) => Ruling::Policy(ask(policy)),
        }
    }
}

fn table(text: &str) -> Result<Table, KeysError> {
    let value: Value = serde_json::from_str(text).map_err(|error| {
        // serde's own message could quote a secret.
        KeysError(format!("it is no JSON from line {}, column {} on", error.line(), error.column()))
    })?;
    read(&value).map_err(KeysError)
}

fn read(value: &Value) -> Result<Table, String> {
    let file = Object::read(value, "the file", &["ClusterArn", "Hosts", "AccessKeys", "Users"])?;
    let resources = match file.optional("ClusterArn")? {
        Some(arn) => Some(Resources::of(arn).ok_or_else(|| {
            format!("{} is not arn:aws:kafka:<region>:<account>:cluster/<name>/<id>", file.place("ClusterArn"))
        })?),
        None => None,
    };
    let mut table = Table { uses_policies: resources.is_some(), ..Table::default() };
    if file.get("Hosts").is_some() {
        table.hosts = file.texts("Hosts")?.into_iter().map(|host| Pattern::new(&host.to_ascii_lowercase())).collect();
    }
    let keys = file.get("AccessKeys").and_then(Value::as_array);
    let keys = keys.ok_or_else(|| format!("{} is no list", file.place("AccessKeys")))?;
    for (i, key) in keys.iter().enumerate() {
        table.add(key, format!("AccessKeys[{i}]"), resources.as_ref())?;
    }
    let users =
        file.get("Users").map(|users| users.as_array().ok_or_else(|| format!("{} is no list", file.place("Users"))));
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
    fn add(&mut self, value: &Value, at: String, resources: Option<&Resources>) -> Result<(), String> {
        let key = Object::read(value, at, &FIELDS)?;
        let (user, id, secret) = (key.text("UserName")?, key.text("AccessKeyId")?, key.text("SecretAccessKey")?);
        let active = match key.optional("Status")? {
            None | Some("Active") => true,
            Some("Inactive") => false,
            Some(_) => return Err(format!("{} is neither Active nor Inactive", key.place("Status"))),
        };
        if id.contains('/') {
            return Err(format!("{} has a / in it", key.place("AccessKeyId")));
        }
        let user: Arc<str> = user.into();
        if self.keys.contains_key(id) {
            return Err(format!("{} is the same as another one", key.place("AccessKeyId")));
        }
        if active {
            self.keys.insert(id.to_owned(), Key { user, signer: Signer::new(secret) });
        }
        self.add_user(&key, resources)
    }

    /// Adds the user that `entry` names, and its policy if `entry` has one.
    fn add_user(&mut self, entry: &Object<'_>, resources: Option<&Resources>) -> Result<(), String> {
        let user: Arc<str> = entry.text("UserName")?.into();
        if let Some(document) = entry.get("PolicyDocument") {
            let place = entry.place("PolicyDocument");
            let resources = resources.ok_or_else(|| {
                format!("{place} needs ClusterArn at the top of the file: the name that policies have for this cluster")
            })?;
            self.users.entry(user).or_default().get_or_insert_default().add(document, place, resources)?;
        } else {
            self.users.entry(user).or_default();
        }
        Ok(())
    }
}
