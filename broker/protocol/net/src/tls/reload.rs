//! Reloads certificates without a broker restart.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use millrace_config::{BrokerConfig, LiveConfig};
use tokio::time::Instant;

use super::{ListenerTls, TlsListeners};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Warnings start this long before a certificate expires.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_secs(30 * DAY_S);
const WARNING_INTERVAL: Duration = Duration::from_secs(DAY_S);
const DAY_S: u64 = 24 * 3600;

/// Reloads the certificates of all listeners until the future is dropped.
pub async fn watch(listeners: Arc<TlsListeners>, live: Arc<LiveConfig>) {
    if listeners.iter().next().is_none() {
        return;
    }

    let mut changes = live.subscribe();
    let mut last_warning: Option<Instant> = None;
    loop {
        let warning_due = last_warning.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
        let all = listeners.clone();
        let config = live.current();
        let check = tokio::task::spawn_blocking(move || {
            apply(&all, &config);
            if warning_due {
                for tls in all.iter() {
                    warn_if_expiring(tls);
                }
            }
        });

        if check.await.is_ok() && warning_due {
            last_warning = Some(Instant::now());
        }
        live.set_tls_in_use(listeners.iter().map(|tls| (tls.listener().to_owned(), tls.in_use())).collect());

        // If the sender is gone, the settings cannot change, but the files still can.
        if let Ok(Err(_)) = tokio::time::timeout(CHECK_INTERVAL, changes.changed()).await {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Reloads each listener whose settings or files have changed. Blocks on disk I/O.
pub fn apply(listeners: &TlsListeners, config: &BrokerConfig) {
    for tls in listeners.iter() {
        let listener = tls.listener();
        let Some(settings) = config.tls.get(listener) else { continue };

        match tls.refresh(settings) {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(listener, subject = tls.context().subject(), "reloaded certificates");
                warn_if_expiring(tls);
            }
            Err(error) => tracing::warn!(listener, %error, "failed to reload certificates; keeping the previous ones"),
        }
    }
}

fn warn_if_expiring(tls: &ListenerTls) {
    let context = tls.context();
    let listener = tls.listener();
    let subject = context.subject();
    match context.expires().duration_since(SystemTime::now()) {
        Err(_) => tracing::warn!(listener, subject, "the certificate has expired; replace its file"),
        Ok(left) if left < EXPIRY_WARNING_PERIOD => {
            let days = left.as_secs() / DAY_S;
            tracing::warn!(listener, subject, days, "the certificate expires soon; replace its file");
        }
        Ok(_) => {}
    }
}
