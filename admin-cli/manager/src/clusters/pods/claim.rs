//! A node's PersistentVolumeClaim.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use crate::clusters::record::Node;
use crate::clusters::site::Site;
use crate::clusters::spec::{GIB, Spec};
use crate::error::Result;
use crate::kubernetes::Kubernetes;
use crate::kubernetes::objects::metadata;

const STORAGE: &str = "storage";
/// A dedicated controller stores only metadata.
const CONTROLLER_GIB: u64 = 10;
/// The suffixes of whole numbers of bytes. The API server writes each quantity in such a form.
const UNITS: [(&str, u64); 10] = [
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("Ti", 1 << 40),
    ("Pi", 1 << 50),
    ("k", 1_000),
    ("M", 1_000_000),
    ("G", 1_000_000_000),
    ("T", 1_000_000_000_000),
    ("", 1),
];

fn gib(node: &Node, spec: &Spec) -> u64 {
    if node.is_broker() { spec.volume_gib() } else { CONTROLLER_GIB }
}

fn bytes(Quantity(text): &Quantity) -> Option<u64> {
    UNITS.iter().find_map(|(suffix, unit)| text.strip_suffix(suffix)?.parse::<u64>().ok()?.checked_mul(*unit))
}

fn sized(gib: u64) -> PersistentVolumeClaimSpec {
    let requests = Some([(STORAGE.to_owned(), Quantity(format!("{gib}Gi")))].into());
    PersistentVolumeClaimSpec {
        resources: Some(VolumeResourceRequirements { requests, limits: None }),
        ..PersistentVolumeClaimSpec::default()
    }
}

pub fn new(site: &Site, node: &Node, spec: &Spec) -> PersistentVolumeClaim {
    let spec = PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".into()]),
        storage_class_name: site.storage_class.clone(),
        ..sized(gib(node, spec))
    };
    PersistentVolumeClaim { metadata: metadata(&site.program(node.id), &site.name), spec: Some(spec), status: None }
}

/// Requests the specification's size, unless the claim has it. Returns what it waits for.
///
/// # Errors
/// [`crate::Error::Invalid`] if the storage class cannot expand volumes.
pub async fn grow(kubernetes: &Kubernetes, site: &Site, node: &Node, spec: &Spec) -> Result<Option<String>> {
    let name = site.program(node.id);
    let gib = gib(node, spec);
    let Some(claim) = kubernetes.get::<PersistentVolumeClaim>(&name).await? else { return Ok(None) };
    let waiting = Some(format!("the volume of claim {name} has not grown to {gib} GiB"));

    let requests = claim.spec.and_then(|spec| spec.resources?.requests).unwrap_or_default();
    if requests.get(STORAGE).and_then(bytes) < Some(gib * GIB) {
        let larger =
            PersistentVolumeClaim { metadata: metadata(&name, &site.name), spec: Some(sized(gib)), status: None };
        return kubernetes.change(&larger).await.map(|()| waiting);
    }

    let status = claim.status.unwrap_or_default();
    // An unbound claim has no capacity, and gets the requested one.
    let capacity = status.capacity.unwrap_or_default().get(STORAGE).and_then(bytes);
    // The file system then grows when the next pod mounts it.
    let awaits_pod = status.conditions.iter().flatten().any(|it| it.type_ == "FileSystemResizePending");

    Ok(waiting.filter(|_| !awaits_pod && capacity.is_some_and(|capacity| capacity < gib * GIB)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_in_each_unit() {
        let sizes = ["1Ti", "1000Gi", "20G", "1073741824", "many"].map(|text| bytes(&Quantity(text.into())));
        assert_eq!(sizes, [Some(1024 * GIB), Some(1000 * GIB), Some(20_000_000_000), Some(GIB), None]);
    }
}
