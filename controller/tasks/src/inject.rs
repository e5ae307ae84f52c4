//! Panics on a test's request. Release builds do not contain this module.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

static DIR: LazyLock<Option<PathBuf>> = LazyLock::new(|| std::env::var_os("MILLRACE_PANIC_DIR").map(PathBuf::from));

pub fn panic_if_requested(name: &str) {
    if DIR.as_ref().is_some_and(|dir| std::fs::remove_file(dir.join(name)).is_ok()) {
        panic!("injected panic");
    }
}

pub async fn run(name: &str, mut task: impl Future<Output = ()> + Unpin) {
    if DIR.is_none() {
        return task.await;
    }

    loop {
        panic_if_requested(name);
        if tokio::time::timeout(POLL_INTERVAL, &mut task).await.is_ok() {
            return;
        }
    }
}
