//! Identifies the sender of a telemetry request.

use millrace_core::metrics::client_telemetry::{ClientKey, Subscription};
use millrace_metadata::TopicId;

use crate::Cx;

/// A client id is truncated to this many characters in labels.
const MAX_LABEL_CHARS: usize = 255;

impl Cx {
    /// The sender's labels, and what the subscriptions request from it.
    pub(crate) fn telemetry_client(&self, instance_id: [u8; 16]) -> (ClientKey, Subscription) {
        let instance_id = TopicId(instance_id).to_string();
        let client_id = self.header.client_id.as_deref().unwrap_or_default();
        let label =
            |text: &str| text.chars().take(MAX_LABEL_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
        let key = [label(client_id), instance_id.clone(), label(&self.conn.principal().to_string())];
        let (name, version) = self.conn.software().map_or(("unknown", "unknown"), |it| (&it.name, &it.version));
        let address = self.conn.peer_addr.ip().to_canonical().to_string();
        let port = self.conn.peer_addr.port().to_string();
        let selectors = [instance_id, client_id.to_owned(), name.to_owned(), version.to_owned(), address, port];
        (key, self.broker.metrics.clients.subscription(&self.broker.image(), &selectors))
    }
}
