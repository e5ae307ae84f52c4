//! Replaces a damaged metadata log with an empty one, once the other controllers are known to have a leader.

use std::path::PathBuf;
use std::time::Duration;

use crate::error::StartError;
use crate::options::ControllerOptions;
use crate::quorum::identify::{addresses, identify_all};

const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// Polling rounds between two log lines.
const LOG_EVERY: u32 = 20;

/// Waits for a quorum that works without this controller, then renames the metadata directory. The controller restarts
/// with a new directory id, so it cannot vote before it has caught up.
pub async fn set_aside(options: &ControllerOptions, damage: &StartError) -> Result<(), StartError> {
    let (dialer, mut others) = (options.address_book().dialer, addresses(options));
    others.retain(|address| address.node != Some(options.node_id));
    for round in 0.. {
        let mut info = identify_all(&dialer, &others).await.into_iter().filter_map(|(_, info)| info.ok());
        // A restarted controller remembers an old leader; only the leader itself knows that it leads.
        if info.any(|info| info.leader == Some(info.id()) && options.cluster_id.as_ref() == Some(&info.cluster_id)) {
            break;
        }
        if round % LOG_EVERY == 0 {
            tracing::error!("{damage}. Waiting for the other controllers to elect a leader");
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    let mut names = (1..).map(|number: u32| options.dir.with_extension(format!("damaged-{number}")));
    let kept: PathBuf = names.find(|path| !path.exists()).unwrap_or_default();
    std::fs::rename(&options.dir, &kept).map_err(|error| StartError::Unreadable {
        dir: options.dir.display().to_string(),
        what: format!("failed to rename the damaged directory: {error}"),
    })?;
    tracing::error!(
        "the metadata log is damaged, so this controller fetches it again. Check the disk, and delete {}",
        kept.display()
    );
    Ok(())
}
