//! The threads for uploads, compactions and sweeps. They have a low priority, and serve no client.

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

/// Producers come first, but uploads must keep up with them on a busy machine.
const NICE: i32 = 5;

pub struct Background {
    /// Taken on drop.
    runtime: Option<Runtime>,
}

impl Background {
    pub fn start() -> std::io::Result<Background> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("tiering")
            // On Linux this affects only the calling thread.
            .on_thread_start(|| _ = rustix::process::setpriority_process(None, NICE))
            .enable_all()
            .build()?;
        Ok(Background { runtime: Some(runtime) })
    }

    /// Runs `job` on a thread of its own, which it may block. Dropping the future ends the job at its next wait.
    pub async fn run<T: Send + 'static>(&self, job: impl AsyncFnOnce() -> T + Send + 'static) -> T {
        let Some(runtime) = &self.runtime else { return std::future::pending().await };
        let handle = runtime.handle().clone();
        let (_running, dropped) = oneshot::channel::<()>();

        let joined = runtime.spawn_blocking(move || {
            handle.block_on(async {
                tokio::select! {
                    biased;
                    _ = dropped => None,
                    output = job() => Some(output),
                }
            })
        });
        match joined.await {
            Ok(Some(output)) => output,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
