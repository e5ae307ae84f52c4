//! What follows the panic of a task: the node stops, or the task restarts.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::backoff::Backoff;

/// The pause before a restart doubles between these bounds. A run that lasts `MAX_BACKOFF` resets it.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

static FIRST_FAILURE: SetOnce<TaskPanic> = SetOnce::const_new();

/// The panic of a task without which the node cannot work.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("{name} panicked; restart the node, and report the panic in its log as a bug")]
pub struct TaskPanic {
    name: &'static str,
}

/// Resolves once a critical task or thread has panicked. The program must then exit.
pub async fn critical_failure() -> TaskPanic {
    *FIRST_FAILURE.wait().await
}

/// Runs a task whose panic stops the node.
pub fn critical(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> impl Future<Output = ()> {
    let task = task.boxed();
    async move {
        if catch_panic(name, task).await.is_err() {
            stop_node(name);
        }
    }
}

/// Spawns a [`critical`] task. It is not generic, so its scheduling code is optimized even if the caller's crate is not.
#[inline(never)]
pub fn spawn_critical(name: &'static str, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(critical(name, task))
}

/// Runs the body of a thread whose panic stops the node.
pub fn critical_thread(name: &'static str, body: impl FnOnce()) {
    let result = catch_unwind(AssertUnwindSafe(|| {
        #[cfg(debug_assertions)]
        crate::inject::panic_if_requested(name);
        body();
    }));
    if result.is_err() {
        stop_node(name);
    }
}

/// Runs `task` on a clone of `state`, and again after each panic.
pub async fn restarting<S, F>(name: &'static str, state: S, task: impl Fn(S) -> F)
where
    S: Clone,
    F: Future<Output = ()> + Send + 'static,
{
    let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    loop {
        let started = Instant::now();
        let instance = task(state.clone()).boxed();
        if catch_panic(name, instance).await.is_ok() {
            return;
        }

        if started.elapsed() >= MAX_BACKOFF {
            backoff.reset();
        }

        let delay = backoff.next_delay();
        tracing::error!("task {name} panicked; restarting it in {delay:?}");
        sleep(delay).await;
    }
}

/// Runs `work` on the blocking pool. Its panic continues in the calling task, whose policy then applies.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        // The runtime is shutting down, and drops the caller too.
        Err(_) => std::future::pending().await,
    }
}

#[cfg_attr(not(debug_assertions), expect(unused_variables, reason = "only injection needs the name"))]
async fn catch_panic(name: &'static str, task: BoxFuture<'static, ()>) -> std::thread::Result<()> {
    #[cfg(debug_assertions)]
    let task = crate::inject::run(name, task);
    AssertUnwindSafe(task).catch_unwind().await
}

fn stop_node(name: &'static str) {
    tracing::error!("task {name} panicked; stopping the node");
    // Later panics are usually consequences of the first.
    FIRST_FAILURE.set(TaskPanic { name }).ok();
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_backoff_doubles_to_its_limit_and_a_long_run_resets_it() {
        let starts = RefCell::new(Vec::new());
        let task = |()| {
            starts.borrow_mut().push(Instant::now());
            let run = starts.borrow().len();
            async move {
                if run == 11 {
                    sleep(MAX_BACKOFF).await;
                }
                assert_eq!(run, 12, "injected panic");
            }
        };
        restarting("flaky", (), task).await;

        let gaps: Vec<u128> = starts.borrow().windows(2).map(|pair| (pair[1] - pair[0]).as_millis()).collect();
        assert_eq!(gaps, [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000, 30_100]);
    }

    #[tokio::test]
    async fn only_a_panic_stops_the_node_even_on_the_blocking_pool() {
        critical("finishes", async {}).await;
        assert!(critical_failure().now_or_never().is_none());

        critical("blocks", blocking(|| panic!("injected panic"))).await;
        assert_eq!(critical_failure().await.name, "blocks");
    }
}
