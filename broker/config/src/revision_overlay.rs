//! What a revision of a configuration means for a broker while another one is in force for the cluster: it is this broker's
//! turn in an operation, and what can change at run time changes here first.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_metadata::configuration::RevisionId;
use millrace_metadata::{Image, NodeId};

/// One number for the whole cluster, which the controllers keep (KIP-966).
pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// The revision that only some brokers run as yet, if this broker is one of them; `None` in it is no configuration.
pub fn ahead(image: &Image, node_id: NodeId) -> Option<Option<RevisionId>> {
    let (own, all) = (image.revision_for(node_id), image.configurations().applied().now.as_ref());
    (own != all).then(|| own.cloned())
}

/// The dynamic values of all brokers as they will be with this revision.
pub fn values(image: &Image, revision: Option<&RevisionId>) -> Arc<BTreeMap<String, String>> {
    let now = image.cluster_config().map(|values| (**values).clone()).unwrap_or_default();
    let agreed = now.get(MIN_ISR).cloned();
    let (mut values, _) = image.configurations().cluster_values(&now, revision);
    // Leaders and controllers must have one number: it changes for all at the end.
    match agreed {
        Some(agreed) => drop(values.insert(MIN_ISR.to_owned(), agreed)),
        None => drop(values.remove(MIN_ISR)),
    }
    Arc::new(values)
}
