//! Verifies that a client that fetches as a follower is the node it claims to be.

use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_security::tls::NodeCertError;

use crate::Cx;

impl Cx {
    /// On a listener that requests client certificates, a node must present a certificate for its own registered host
    /// on that listener. The check runs once per connection. On other listeners `ClusterAction` alone decides, as in
    /// Kafka. A negative id denotes a consumer.
    ///
    /// # Errors
    /// The reason for the mismatch, for the log.
    pub(crate) fn verify_node(&self, node: i32) -> Result<(), ApiError> {
        if node < 0 {
            return Ok(());
        }

        let verified = self.conn.is_node(node, |certificate| {
            let Some(tls) = self.broker.security.tls.get(&self.conn.listener) else { return Ok(()) };
            let image = self.broker.image();
            let endpoint = image.broker(node).and_then(|broker| broker.endpoint(&self.conn.listener));
            let hosts: Vec<&str> = endpoint.iter().map(|endpoint| endpoint.host.as_str()).collect();
            tls.context().check_node(certificate, node, &hosts)
        });

        verified.map_err(|reason: NodeCertError| {
            ApiError::new(ErrorCode::ClusterAuthorizationFailed, format!("it fetches as node {node}: {reason}"))
        })
    }
}
