//! Serializes scrapes, so that they use at most one thread.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinError;

use super::scraper::Scraper;

/// Access to the scraper while the node is running.
#[derive(Clone, Default)]
pub struct Scrapes(Arc<Mutex<Option<Queue>>>);

#[derive(Clone)]
struct Queue {
    scraper: Arc<Scraper>,
    permit: Arc<Semaphore>,
}

#[derive(Debug, thiserror::Error)]
pub enum ScrapeError {
    #[error("the node is starting")]
    Starting,
    #[error("the node is shutting down")]
    Stopping,
    #[error(transparent)]
    Failed(#[from] JoinError),
}

impl Scrapes {
    /// Enables scrapes.
    pub fn begin(&self, scraper: Scraper) {
        *self.0.lock() = Some(Queue { scraper: Arc::new(scraper), permit: Arc::new(Semaphore::new(1)) });
    }

    /// Releases the scraper, waits for a running scrape and rejects further ones.
    pub async fn end(&self) {
        let queue = self.0.lock().take();
        if let Some(Queue { permit, .. }) = queue {
            // Close before releasing the permit, or a queued scrape would keep the node alive.
            let last = permit.acquire().await;
            permit.close();
            drop(last);
        }
    }

    /// Runs `scrape` after the scrapes queued before it.
    ///
    /// # Errors
    /// The node is not running, or `scrape` panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        scrape: impl FnOnce(&Scraper) -> T + Send + 'static,
    ) -> Result<T, ScrapeError> {
        let queue = self.0.lock().clone();
        let Some(Queue { scraper, permit }) = queue else { return Err(ScrapeError::Starting) };
        let Ok(permit) = permit.acquire_owned().await else { return Err(ScrapeError::Stopping) };

        // Keep it off the threads that serve clients.
        let result = tokio::task::spawn_blocking(move || {
            let result = scrape(&scraper);
            // Release the scraper first: the next permit holder may be the shutdown.
            drop(scraper);
            drop(permit);
            result
        });
        Ok(result.await?)
    }
}
