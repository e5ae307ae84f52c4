//! Keys that sign the tokens of OAUTHBEARER: read from a file or a server at the start, and again while the broker runs
//! (`RefreshingHttpsJwks.java`).

mod fetch;
mod unknown_keys;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_config::listeners::is_this_machine;
use millrace_config::{KeyPlace, KeySource, TokenConfig};
use millrace_security::sasl::{KeyError, KeySet, TokenRules};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use unknown_keys::Missing;

/// How long a start waits for keys that a server does not give at once; Kafka tries it four times.
const START_PATIENCE: Duration = Duration::from_secs(2);
/// Shortest time between two looks at the same keys, however many tokens name others.
const LEAST_PAUSE: Duration = Duration::from_secs(1);

/// What each listener with OAUTHBEARER asks of tokens, and what keeps their keys fresh.
#[derive(Debug, Default)]
pub struct TokenKeys {
    rules: BTreeMap<String, Arc<TokenRules>>,
    watched: Vec<Watched>,
}

#[derive(Debug)]
struct Watched {
    source: KeySource,
    rules: Arc<TokenRules>,
    /// Told when a token names a key that is not there.
    wanted: Arc<Notify>,
}

impl TokenKeys {
    /// Reads the keys of these listeners.
    ///
    /// # Errors
    /// Where some cannot be had, and why. Kafka does not start without them either.
    pub async fn load(listeners: impl Iterator<Item = (&String, &TokenConfig)>) -> Result<Self, String> {
        let mut all = Self::default();
        for (listener, config) in listeners {
            let keys = match &config.keys {
                Some(source) => Some(first(source).await?),
                None => None,
            };
            let wanted = Arc::new(Notify::new());
            if let Some(keys) = &keys {
                let (missing, wanted) = (Mutex::new(Missing::default()), wanted.clone());
                keys.on_missing(move |id| {
                    if missing.lock().is_news(id, std::time::Instant::now()) {
                        wanted.notify_one();
                    }
                });
            }
            let rules = Arc::new(TokenRules {
                keys,
                issuer: config.issuer.clone(),
                audiences: config.audiences.clone(),
                user_claim: config.user_claim.clone(),
                skew: Duration::from_secs(config.skew_seconds),
            });
            let source = config.keys.clone();
            all.watched.extend(source.map(|source| Watched { source, rules: rules.clone(), wanted }));
            all.rules.insert(listener.clone(), rules);
        }
        Ok(all)
    }

    /// What the listener asks of tokens; `None` if it takes none.
    pub fn rules(&self, listener: &str) -> Option<Arc<TokenRules>> {
        self.rules.get(listener).cloned()
    }

    /// Reads the keys again and again, until the future is dropped. Where there are none any more, the former ones stay.
    pub async fn refresh(self) {
        join_all(self.watched.into_iter().map(Watched::refresh)).await;
    }
}

async fn first(source: &KeySource) -> Result<KeySet, String> {
    let patience = match &source.place {
        KeyPlace::File(_) => Duration::ZERO,
        KeyPlace::Server(server) => {
            if server.url.scheme_str() == Some("http") && !server.url.host().is_some_and(is_this_machine) {
                tracing::warn!(
                    url = %server.url,
                    "the keys of tokens come over a connection that nothing protects: who is on the way can let anybody in; set an https address"
                );
            }
            source.patience.min(START_PATIENCE)
        }
    };
    read(source, patience, KeySet::read).await.map_err(|why| {
        format!("{source}: {why}; correct sasl.oauthbearer.jwks.endpoint.url, or what is there, and start again")
    })
}

/// Reads the text and has it taken. Failures are borne for so long, with growing pauses (`Retry.java`).
async fn read<T>(
    source: &KeySource,
    patience: Duration,
    take: impl Fn(&str) -> Result<T, KeyError>,
) -> Result<T, String> {
    let end = Instant::now() + patience;
    let mut pause = source.backoff;
    loop {
        let text = match &source.place {
            KeyPlace::File(path) => tokio::fs::read_to_string(path).await.map_err(|error| error.to_string()),
            KeyPlace::Server(server) => fetch::fetch(server).await,
        };
        let why = match text.and_then(|text| take(&text).map_err(|error| error.to_string())) {
            Ok(taken) => return Ok(taken),
            Err(why) => why,
        };
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(why);
        }
        sleep(pause.min(left)).await;
        pause *= 2;
    }
}

impl Watched {
    async fn refresh(self) {
        let Some(keys) = &self.rules.keys else { return };
        loop {
            sleep(LEAST_PAUSE).await;
            tokio::select! {
                () = sleep(self.source.refresh.saturating_sub(LEAST_PAUSE)) => {}
                () = self.wanted.notified() => {}
            }
            match read(&self.source, self.source.patience, |text| keys.replace(text)).await {
                Ok(()) => tracing::debug!(from = %self.source, "the keys of tokens were read again"),
                Err(why) => {
                    tracing::warn!(from = %self.source, why, "the keys of tokens cannot be read again; the former ones stay");
                }
            }
        }
    }
}
