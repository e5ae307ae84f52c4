//! Certificates of TLS listeners, loaded at startup and reloaded when their files or settings change.

mod fingerprint;
pub(crate) mod handshake;
mod read_ahead;
mod reload;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use millrace_security::tls::{TlsContext, TlsError, TlsSettings};
use parking_lot::Mutex;

use fingerprint::Fingerprint;
pub use read_ahead::ReadAhead;
pub use reload::{apply, watch};

#[doc(hidden)]
pub use crate::compat::in_tls::*;

/// A truststore is also empty while a program rewrites it, so it applies only after this long.
const EMPTY_TRUSTSTORE_DELAY: Duration = Duration::from_secs(5);

/// The certificate and trust store of one listener. A reload does not affect existing connections.
#[derive(Debug)]
pub struct ListenerTls {
    listener: String,
    context: ArcSwap<TlsContext>,
    loaded: Mutex<Loaded>,
}

/// The inputs of the latest load attempt, whether or not it succeeded.
#[derive(Debug)]
struct Loaded {
    settings: TlsSettings,
    fingerprint: Fingerprint,
    /// When a refused certificate becomes valid, or an empty truststore applies.
    retry_at: Option<SystemTime>,
}

impl ListenerTls {
    /// Reads the certificates.
    ///
    /// # Errors
    /// Names the setting, the file and the remedy.
    pub fn load(listener: &str, settings: TlsSettings) -> Result<Self, TlsError> {
        let fingerprint = Fingerprint::of(&settings);
        let context = ArcSwap::from_pointee(TlsContext::load(&settings)?);
        Ok(Self {
            listener: listener.to_owned(),
            context,
            loaded: Mutex::new(Loaded { settings, fingerprint, retry_at: None }),
        })
    }

    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// The context for new connections.
    pub fn context(&self) -> Arc<TlsContext> {
        self.context.load_full()
    }

    /// The settings of the latest load attempt, and the context that it has left.
    fn in_use(&self) -> (TlsSettings, Arc<TlsContext>) {
        let loaded = self.loaded.lock();
        (loaded.settings.clone(), self.context())
    }

    /// Reloads if the settings or files changed, and returns whether they did. Blocks on disk I/O.
    ///
    /// # Errors
    /// The new certificates are unusable. The old ones stay in use, and the next change triggers a retry. So does the
    /// start of the new certificate's validity. If only the keystore is unusable, the other settings still apply.
    pub fn refresh(&self, settings: &TlsSettings) -> Result<bool, TlsError> {
        let mut loaded = self.loaded.lock();
        let fingerprint = Fingerprint::of(settings);
        let now = SystemTime::now();
        let is_retry_due = loaded.retry_at.is_some_and(|at| at <= now);
        let is_unchanged = loaded.settings == *settings && loaded.fingerprint == fingerprint;
        if is_unchanged && !is_retry_due {
            return Ok(false);
        }

        *loaded = Loaded { settings: settings.clone(), fingerprint, retry_at: None };
        let new = TlsContext::load(settings);
        let valid_from = new.as_ref().ok().map(TlsContext::valid_from);
        let Err(error) = new.and_then(|new| self.store_if_allowed(new, settings)) else { return Ok(true) };
        loaded.retry_at = valid_from.filter(|at| *at > now);

        // The only CA may have been removed because it is compromised.
        if let Some(closed) = self.context().with_empty_truststore(settings) {
            if is_unchanged {
                tracing::warn!(
                    listener = self.listener,
                    "applied an empty truststore, which rejects every certificate"
                );
                self.context.store(Arc::new(closed));
                return Ok(true);
            }
            loaded.retry_at = Some(now + EMPTY_TRUSTSTORE_DELAY);
        }

        // A refused certificate must not keep a removed CA trusted, or `ssl.client.auth` off. If this fails too,
        // the first error says more.
        let _ = self.context().with_settings(settings).and_then(|kept| self.store_if_allowed(kept, settings));
        Err(error)
    }

    /// Refuses only a new certificate. A CA may have been removed because it is compromised, so a truststore applies
    /// even if it cuts this node off.
    fn store_if_allowed(&self, new: TlsContext, settings: &TlsSettings) -> Result<(), TlsError> {
        let old = self.context();
        match new.may_replace(&old, settings) {
            Err(error) if new.has_certificate_of(&old) => {
                tracing::warn!(listener = self.listener, %error, "applied a truststore that rejects this node");
            }
            checked => checked?,
        }

        self.context.store(Arc::new(new));
        Ok(())
    }

    /// Reloads without comparing the certificate's names to those in use. Blocks on disk I/O.
    ///
    /// # Errors
    /// The new certificates are unusable.
    pub fn replace(&self, settings: &TlsSettings) -> Result<(), TlsError> {
        let mut loaded = self.loaded.lock();
        *loaded = Loaded { settings: settings.clone(), fingerprint: Fingerprint::of(settings), retry_at: None };
        self.context.store(Arc::new(TlsContext::load(settings)?));
        Ok(())
    }
}

/// All TLS listeners, by name.
#[derive(Debug, Default)]
pub struct TlsListeners(BTreeMap<String, Arc<ListenerTls>>);

impl TlsListeners {
    /// Loads the certificates of every listener.
    ///
    /// # Errors
    /// The name of the listener that failed, and the cause.
    pub fn load(settings: &BTreeMap<String, TlsSettings>) -> Result<Self, (String, TlsError)> {
        let load = |(name, settings): (&String, &TlsSettings)| match ListenerTls::load(name, settings.clone()) {
            Ok(tls) => Ok((name.clone(), Arc::new(tls))),
            Err(why) => Err((name.clone(), why)),
        };
        settings.iter().map(load).collect::<Result<_, _>>().map(Self)
    }

    /// Returns `None` if the listener does not use TLS.
    pub fn get(&self, listener: &str) -> Option<&Arc<ListenerTls>> {
        self.0.get(listener)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<ListenerTls>> {
        self.0.values()
    }
}
