//! Certificates change while clients work: nobody restarts a broker for that.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use millrace_config::LiveConfig;
use tokio::time::Instant;

use super::{ListenerTls, TlsListeners};

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(5);
/// How long before its end a certificate is worth a warning.
const SOON: Duration = Duration::from_secs(30 * DAY_S);
/// How often the warning is repeated.
const REMIND: Duration = Duration::from_secs(DAY_S);
const DAY_S: u64 = 24 * 3600;

/// Keeps all listeners up to date, until the future is dropped.
pub async fn watch(listeners: Arc<TlsListeners>, live: Arc<LiveConfig>) {
    if listeners.iter().next().is_none() {
        return;
    }
    let mut changes = live.subscribe();
    let mut reminded: Option<Instant> = None;
    loop {
        let remind = reminded.is_none_or(|last| last.elapsed() >= REMIND);
        let (all, config) = (listeners.clone(), live.current());
        let looked = tokio::task::spawn_blocking(move || {
            for tls in all.iter() {
                let renewed = config.tls.get(tls.listener()).is_some_and(|settings| refresh(tls, settings));
                if renewed || remind {
                    warn_of_end(tls);
                }
            }
        });
        if looked.await.is_ok() && remind {
            reminded = Some(Instant::now());
        }
        // Without a sender there are no changes; the files remain.
        if let Ok(Err(_)) = tokio::time::timeout(LOOK, changes.changed()).await {
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// Whether there was something new that can be used.
fn refresh(tls: &ListenerTls, settings: &millrace_security::tls::TlsSettings) -> bool {
    let listener = tls.listener();
    match tls.refresh(settings) {
        Ok(false) => false,
        Ok(true) => {
            tracing::info!(listener, subject = tls.context().subject(), "new certificates are in use");
            true
        }
        Err(error) => {
            tracing::warn!(listener, %error, "changed certificates cannot be used; the former ones stay in use");
            false
        }
    }
}

fn warn_of_end(tls: &ListenerTls) {
    let context = tls.context();
    let (listener, subject) = (tls.listener(), context.subject());
    match context.expires().duration_since(SystemTime::now()) {
        Err(_) => tracing::warn!(listener, subject, "the certificate has expired; replace its file"),
        Ok(left) if left < SOON => {
            let days = left.as_secs() / DAY_S;
            tracing::warn!(listener, subject, days, "the certificate expires soon; replace its file");
        }
        Ok(_) => {}
    }
}
