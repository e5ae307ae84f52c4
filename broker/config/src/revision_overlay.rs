//! During a rolling configuration change, a broker whose turn has come applies the new revision's dynamic settings
//! before the cluster does.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_metadata::named_config::RevisionId;
use millrace_metadata::{Image, NodeId};

/// A single cluster-wide value that the controllers maintain (KIP-966).
pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// This broker's revision, if it differs from the cluster's. The inner `None` means no configuration.
pub fn pending_revision(image: &Image, node_id: NodeId) -> Option<Option<RevisionId>> {
    let own = image.revision_for(node_id);
    let all = image.configurations().applied().current.as_ref();
    (own != all).then(|| own.cloned())
}

/// The cluster-wide dynamic values that `revision` would produce.
pub fn values(image: &Image, revision: Option<&RevisionId>) -> Arc<BTreeMap<String, String>> {
    let now = image.cluster_config().map(|values| (**values).clone()).unwrap_or_default();
    let committed = now.get(MIN_ISR).cloned();
    let (mut values, _) = image.configurations().cluster_values(&now, revision);
    // Leaders and controllers must agree on this value, so it changes everywhere at the end of the rollout.
    match committed {
        Some(committed) => drop(values.insert(MIN_ISR.to_owned(), committed)),
        None => drop(values.remove(MIN_ISR)),
    }
    Arc::new(values)
}
