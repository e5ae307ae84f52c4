//! Certificates of the listeners that use TLS: loaded at the start, and again when their files or settings change.

mod fingerprint;
pub(crate) mod handshake;
mod read_ahead;
mod reload;

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use millrace_security::tls::{TlsContext, TlsError, TlsSettings};
use parking_lot::Mutex;

use fingerprint::Stamp;
pub use read_ahead::Ahead;
pub use reload::watch;

/// What one listener shows and trusts. Connections keep what they began with.
#[derive(Debug)]
pub struct ListenerTls {
    listener: String,
    context: ArcSwap<TlsContext>,
    loaded: Mutex<Loaded>,
}

/// What the context was made from, or what failed last.
#[derive(Debug)]
struct Loaded {
    settings: TlsSettings,
    stamp: Stamp,
}

impl ListenerTls {
    /// Reads the certificates.
    ///
    /// # Errors
    /// Names the setting, the file and the remedy.
    pub fn load(listener: &str, settings: TlsSettings) -> Result<Self, TlsError> {
        let stamp = Stamp::of(&settings);
        let context = ArcSwap::from_pointee(TlsContext::load(&settings)?);
        Ok(Self { listener: listener.to_owned(), context, loaded: Mutex::new(Loaded { settings, stamp }) })
    }

    /// Name of the listener.
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// What new connections use.
    pub fn context(&self) -> Arc<TlsContext> {
        self.context.load_full()
    }

    /// Takes changed settings and files over; returns whether there were any. Blocks on the disk.
    ///
    /// # Errors
    /// What is new cannot be used. The old certificates stay, and it is tried again when something changes.
    pub fn refresh(&self, settings: &TlsSettings) -> Result<bool, TlsError> {
        let mut loaded = self.loaded.lock();
        let stamp = loaded.stamp.renewed(settings);
        if loaded.settings == *settings && loaded.stamp.same_content(&stamp) {
            loaded.stamp = stamp;
            return Ok(false);
        }
        *loaded = Loaded { settings: settings.clone(), stamp };
        let new = TlsContext::load(settings)?;
        new.may_replace(&self.context.load(), settings)?;
        self.context.store(Arc::new(new));
        Ok(true)
    }
}

/// All listeners that use TLS, by their names.
#[derive(Debug, Default)]
pub struct TlsListeners(BTreeMap<String, Arc<ListenerTls>>);

impl TlsListeners {
    /// Reads the certificates of all.
    ///
    /// # Errors
    /// The name of the listener, and why it has no TLS.
    pub fn load(settings: &BTreeMap<String, TlsSettings>) -> Result<Self, (String, TlsError)> {
        let load = |(name, settings): (&String, &TlsSettings)| match ListenerTls::load(name, settings.clone()) {
            Ok(tls) => Ok((name.clone(), Arc::new(tls))),
            Err(why) => Err((name.clone(), why)),
        };
        settings.iter().map(load).collect::<Result<_, _>>().map(Self)
    }

    /// That of one listener; `None` if it does not use TLS.
    pub fn get(&self, listener: &str) -> Option<&Arc<ListenerTls>> {
        self.0.get(listener)
    }

    /// Each of them.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<ListenerTls>> {
        self.0.values()
    }
}
