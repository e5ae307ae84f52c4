//! Whether a client is the node of the cluster that it says it is.

use millrace_security::tls::NotTheNode;

use crate::Cx;

impl Cx {
    /// Where the listener asks for certificates, a node must show its own: one for the address at which it is reached
    /// through the same listener. Looked at once for each connection. Elsewhere `ClusterAction` alone decides, as in
    /// Kafka; a negative id is a consumer's.
    ///
    /// # Errors
    /// Why this is not the node, for the log.
    pub fn check_node(&self, node: i32) -> Result<(), String> {
        if node < 0 {
            return Ok(());
        }
        let check = |certificate: Option<&_>| {
            let Some(tls) = self.broker.tls.get(&self.conn.listener) else { return Ok(()) };
            let image = self.broker.image();
            let endpoint = image.broker(node).and_then(|broker| broker.endpoint(&self.conn.listener));
            let hosts: Vec<&str> = endpoint.iter().map(|endpoint| endpoint.host.as_str()).collect();
            tls.context().check_node(certificate, node, &hosts)
        };
        let refused = |why: NotTheNode| format!("it fetches as node {node}: {why}");
        self.conn.is_node(node, check).map_err(refused)
    }
}
