//! Finalized features (`FeatureControlManager`), controller registration and the bootstrap records.

use millrace_metadata::command::{FeatureChange, FeatureChangeKind};
use millrace_metadata::features::{self, Feature};
use millrace_metadata::record::{ControllerRegistration, FeatureRange};
use millrace_metadata::{ApiError, DirId, ErrorCode, Image, NodeId, Record};

use crate::election::sweep_topics;
use crate::operations::adopt_throttles;
use crate::{Cx, Draft, documents};

/// A quorum member, as consulted for a feature update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMember {
    pub id: NodeId,
    pub dir: DirId,
    pub is_voter: bool,
    /// The ranges that it just reported. If it did not respond, this is `None` and its registration applies.
    pub reported: Option<Vec<FeatureRange>>,
}

/// The first records of a new cluster: the default feature levels and, if they allow it, the registration of the
/// bootstrapping controller.
pub fn bootstrap(cluster_id: &str, table: &[Feature], controller: Option<ControllerRegistration>) -> Vec<Record> {
    let mut records = vec![Record::ClusterId { id: cluster_id.to_owned() }];
    let on = table.iter().filter(|f| f.default > 0);
    records.extend(on.map(|f| Record::FeatureLevel { name: f.name.to_owned(), level: f.default }));
    let own = features::find(table, features::MILLRACE_VERSION).map_or(0, |f| f.default);
    if own >= features::CONTROLLERS_REGISTERED {
        records.extend(controller.map(Box::new).map(Record::RegisterController));
    }
    records
}

/// Updates the features atomically.
pub(crate) fn update(draft: &mut Draft, changes: &[FeatureChange], cx: &Cx<'_>) -> Result<(), ApiError> {
    for change in changes {
        check(draft.image(), change, cx)?;
    }

    for change in changes {
        let reached = draft.image().level(&change.name) + 1..=change.level;
        draft.push(Record::FeatureLevel { name: change.name.clone(), level: change.level });

        if change.name == features::MILLRACE_VERSION && reached.contains(&features::CONFIRMED_POSITIONS) {
            documents::store_upgrade_epochs(draft);
        }
        if change.name == features::MILLRACE_VERSION && reached.contains(&features::SAVED_THROTTLES) {
            adopt_throttles(draft);
        }
        if change.name == features::ELIGIBLE_LEADER_REPLICAS {
            sweep_topics(draft, cx.defaults, None, |p| !p.elr.is_empty());
        }
    }
    Ok(())
}

fn invalid_update(change: &FeatureChange, why: &str) -> ApiError {
    let text = format!("Invalid update version {} for feature {}. {why}", change.level, change.name);
    ApiError::new(ErrorCode::InvalidUpdateVersion, text)
}

fn check(image: &Image, change: &FeatureChange, cx: &Cx<'_>) -> Result<(), ApiError> {
    let level = change.level;
    if level < 0 {
        return Err(invalid_update(change, "A feature level cannot be negative."));
    }
    let Some(feature) = features::find(cx.defaults.features, &change.name) else {
        return Err(invalid_update(change, "The controllers do not know this feature."));
    };
    if level != 0 && !(feature.min..=feature.max).contains(&level) || level < feature.min {
        return Err(invalid_update(
            change,
            &format!("The controllers support levels {} to {}.", feature.min, feature.max),
        ));
    }

    let current = image.level(&change.name);
    check_nodes(image, change, current, cx.quorum)?;
    if level < current && change.kind == FeatureChangeKind::Upgrade {
        return Err(invalid_update(change, "Lowering a level requires a safe or an unsafe downgrade."));
    }
    if level > current && change.kind != FeatureChangeKind::Upgrade {
        return Err(invalid_update(change, "A downgrade cannot raise the level."));
    }
    if level < current && [features::METADATA_VERSION, features::MILLRACE_VERSION].contains(&&*change.name) {
        // Records of the higher level may already exist, and older versions cannot read them.
        return Err(invalid_update(
            change,
            "This version cannot be lowered: metadata written at the higher level would be lost.",
        ));
    }

    if level == 0
        && change.name == features::ELIGIBLE_LEADER_REPLICAS
        && let Some(topic) = image.topics().find(|t| t.partitions.iter().any(|p| p.isr.is_empty()))
    {
        // Without the ELR, nothing would identify the replicas that may lead it.
        return Err(invalid_update(
            change,
            &format!("A partition of {} has an empty ISR; start its brokers first.", topic.name),
        ));
    }
    Ok(())
}

/// Every registered broker, fenced or not, and every quorum member must support the level
/// (`FeatureControlManager.reasonNotSupported`).
fn check_nodes(image: &Image, change: &FeatureChange, current: i16, quorum: &[QuorumMember]) -> Result<(), ApiError> {
    let level = change.level;
    let mut reasons: Vec<String> = image
        .brokers()
        .filter_map(|broker| unsupported_reason(change, "Broker", broker.id, &broker.features))
        .collect();

    for member in quorum {
        let id = member.id;
        let registered = image.controller(id).filter(|c| c.dir == member.dir).map(|c| &c.features);
        match member.reported.as_ref().or(registered) {
            Some(ranges) => reasons.extend(unsupported_reason(change, "Controller", id, ranges)),
            // A non-voter is checked before its promotion.
            None if !member.is_voter || level <= current => {}
            None => reasons.push(format!(
                "Controller {id} did not report its supported features; start it, or remove it from the quorum."
            )),
        }
    }

    if reasons.is_empty() { Ok(()) } else { Err(invalid_update(change, &reasons.join(" "))) }
}

fn unsupported_reason(change: &FeatureChange, role: &str, id: NodeId, ranges: &[FeatureRange]) -> Option<String> {
    let (min, max) = features::range_of(ranges, &change.name);
    if change.level == 0 || (min..=max).contains(&change.level) {
        return None;
    }
    Some(format!("{role} {id} supports levels {min} to {max}."))
}

/// Registers a controller (KIP-919, `ClusterControlManager.registerController`). Writes nothing until the feature level
/// allows the record.
///
/// # Errors
/// `UNSUPPORTED_VERSION` if the controller does not support a finalized level.
pub(crate) fn register(draft: &mut Draft, registration: &ControllerRegistration) -> Result<(), ApiError> {
    supports(draft.image(), &registration.features)?;
    let is_known = draft.image().controller(registration.id).is_some_and(|known| **known == *registration);
    if !is_known && draft.image().level(features::MILLRACE_VERSION) >= features::CONTROLLERS_REGISTERED {
        draft.push(Record::RegisterController(Box::new(registration.clone())));
    }
    Ok(())
}

/// Checks that a node with these ranges supports every finalized level.
pub(crate) fn supports(image: &Image, ranges: &[FeatureRange]) -> Result<(), ApiError> {
    match features::unsupported(&image.features, ranges) {
        Some(why) => Err(ApiError::new(ErrorCode::UnsupportedVersion, why.to_string())),
        None => Ok(()),
    }
}
