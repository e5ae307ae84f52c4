//! Shows the download of jars.

use std::sync::Mutex;

use millrace_manager::java::Repository;

use crate::output::Progress;

pub const IAM_LIBRARY: &str = "AWS's library for IAM authentication";

/// A callback for [`Repository::fetch`]. It prints nothing if the cache has all jars.
pub fn download_progress(what: &str, repository: &Repository) -> impl Fn(u64, u64) + Sync {
    let bar = Mutex::new(None);
    move |done, total| {
        if let Ok(mut bar) = bar.lock() {
            let announce = || {
                eprintln!("millrace: fetching {what} ({} MB) into {}", total / 1_000_000, repository.cache().display());
                Progress::bytes(total)
            };
            bar.get_or_insert_with(announce).at(done);
        }
    }
}
