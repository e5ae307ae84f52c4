//! Scrapes, one at a time: however many ask, they take no more than one thread.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinError;

use super::scraper::Scraper;

/// Where a node is asked what it tells of itself, while there is something to tell of.
#[derive(Clone, Default)]
pub struct Scrapes(Arc<Mutex<Option<Turns>>>);

#[derive(Clone)]
struct Turns {
    scraper: Arc<Scraper>,
    turn: Arc<Semaphore>,
}

/// Why there is nothing to tell.
#[derive(Debug, thiserror::Error)]
pub enum Silent {
    #[error("the node is starting")]
    Starting,
    #[error("the node stops")]
    Stopping,
    #[error(transparent)]
    Failed(#[from] JoinError),
}

impl Scrapes {
    /// From now on there is something.
    pub fn begin(&self, scraper: Scraper) {
        *self.0.lock() = Some(Turns { scraper: Arc::new(scraper), turn: Arc::new(Semaphore::new(1)) });
    }

    /// Lets go of what there was to tell of. Returns when no scrape is under way; there are no more.
    pub async fn end(&self) {
        let turns = self.0.lock().take();
        if let Some(Turns { turn, .. }) = turns {
            // Closed before it is given back: whoever waits for the next one would hold on to the node.
            let last = turn.acquire().await;
            turn.close();
            drop(last);
        }
    }

    /// Takes what is asked for, when it is its turn.
    ///
    /// # Errors
    /// The node is not up, or `ask` panicked.
    pub async fn take<T: Send + 'static>(&self, ask: impl FnOnce(&Scraper) -> T + Send + 'static) -> Result<T, Silent> {
        let turns = self.0.lock().clone();
        let Some(Turns { scraper, turn }) = turns else { return Err(Silent::Starting) };
        let Ok(turn) = turn.acquire_owned().await else { return Err(Silent::Stopping) };
        // On a thread that no client waits for.
        let answer = tokio::task::spawn_blocking(move || {
            let answer = ask(&scraper);
            // Whoever has the next turn may be the one who stops the node.
            drop(scraper);
            drop(turn);
            answer
        });
        Ok(answer.await?)
    }
}
