//! Registers this controller's supported features, so that a feature upgrade can proceed while it is down (KIP-919).

use std::time::Duration;

use millrace_metadata::features::{CONTROLLERS_REGISTERED, MILLRACE_VERSION};
use millrace_metadata::record::ControllerRegistration;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};

use crate::client::active_controller::Active;

/// Before a registration that was not taken is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Whether the cluster lacks what this controller has to tell, and has a record for it.
fn is_due(image: &Image, me: &ControllerRegistration) -> bool {
    image.level(MILLRACE_VERSION) >= CONTROLLERS_REGISTERED
        && image.controller(me.id).is_none_or(|known| **known != *me)
}

/// Keeps this controller registered as what it is, until it stops.
pub async fn stay_registered(active: Active, me: ControllerRegistration) {
    let mut images = active.images.clone();
    loop {
        let due = is_due(&images.borrow_and_update(), &me);
        if due {
            let refused = match active.submit(Command::RegisterController(me.clone())).await {
                Ok(Reply::RegisterController(done)) => done.err(),
                Ok(_) => Some(ApiError::from(ErrorCode::UnknownServerError)),
                Err(error) => Some(error),
            };
            if let Some(error) = refused {
                tracing::info!(error = %error.message, "this controller is not registered yet");
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        } else if images.changed().await.is_err() {
            return;
        }
    }
}
