//! When a group may move to this cluster before its topics are promoted.

use millrace_metadata::{ApiError, ErrorCode};

use super::compare::Sides;
use super::samples::Samples;
use crate::follow::pass::{Pass, is_followed};
use crate::known_groups::KnownGroups;
use crate::reports::MovedOffsets;

/// Checks that the group's offsets at the source are final, and that their records have been copied.
pub(super) fn check_source(pass: Pass<'_>, samples: &Samples, id: &str) -> Result<(), ApiError> {
    let Some(group) = pass.groups.groups.get(id) else {
        let is_listed = pass.groups.failures.is_empty() && pass.snapshot.has_all_groups;
        return Err(if is_listed {
            not_copied(id)
        } else {
            waits(id, "a broker of the source does not list its groups")
        });
    };

    if group.has_members {
        return Err(waits(id, "it has members at the source"));
    }
    if let Some(code) = group.offsets.error.or(group.offsets.topic_errors.values().next().copied()) {
        return Err(waits(id, &format!("the source does not return its offsets ({})", code.name())));
    }
    if let Some(topic) = group.offsets.names().find(|topic| pass.lacks_copy(topic)) {
        return Err(waits(id, &format!("its topic {topic} is not copied")));
    }
    if group.offsets.names().all(|topic| pass.copy(topic).is_none()) {
        return Err(not_copied(id));
    }

    for (name, index, _) in group.offsets.iter() {
        let topic = pass.copy(name).filter(|topic| is_followed(topic));
        let Some(copy) = topic.and_then(|topic| pass.ends.partition(topic, index)) else { continue };

        if copy.is_unverified {
            return Err(waits(id, &format!("the link has not yet compared {name}-{index} with the source")));
        }
        if copy.unproven_tail_id != 0 {
            let command = format!("millrace link verify {}", pass.cx.link.name);
            return Err(waits(id, &format!("the keys of {name}-{index} must be compared; run `{command}`")));
        }
    }
    if let Some(topic) = samples.delayed(pass, id).next() {
        let awaited = samples.awaited().pop_first().unwrap_or(&topic.name);
        return Err(waits(id, &format!("its offsets wait for the records of {awaited}")));
    }
    Ok(())
}

pub(super) fn check_arrival(sides: &Sides<'_>, offsets: MovedOffsets) -> Result<(), ApiError> {
    let different = match offsets {
        MovedOffsets::Kept => sides.followed().find(|topic| !sides.has_arrived(topic)),
        MovedOffsets::Replaced => {
            let surplus = sides.surplus().find_map(|(name, ..)| sides.pass.copy(name));
            sides.followed().find(|topic| !sides.is_equal(topic)).or(surplus)
        }
    };

    match different {
        None => Ok(()),
        Some(topic) if sides.lacks_start(topic) => {
            Err(waits(sides.id, &format!("its start in {} is unknown; see `millrace link status`", topic.name)))
        }
        Some(_) if sides.has_local_members() => Err(waits(
            sides.id,
            "it has members here, and other offsets than the source; stop them, or keep their progress with --keep-offsets",
        )),
        Some(topic) => {
            Err(waits(sides.id, &format!("its offsets of {} differ; see `millrace link status`", topic.name)))
        }
    }
}

/// Repeating a move changes no offset, so it must not succeed once the source has later ones.
pub(super) fn check_repetition(sides: &Sides<'_>, known: &KnownGroups) -> Result<(), ApiError> {
    let id = sides.id;
    let Some(copied) = known.last_copied.get(id) else { return Ok(()) };

    for topic in sides.topics().filter(|topic| topic.is_read_only()) {
        if copied.get(&*topic.name).is_some_and(|sum| sides.source_sum(topic) > *sum) {
            let why = format!(
                "The group {id} has moved before, and has committed at the source since. To give it those offsets, \
                 run the command with --back first. Any other groups may have moved."
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, why));
        }
    }
    Ok(())
}

fn waits(id: &str, cause: &str) -> ApiError {
    ApiError::new(ErrorCode::OffsetNotAvailable, format!("The group {id} cannot move yet: {cause}."))
}

fn not_copied(id: &str) -> ApiError {
    let why = format!("The link copies no offsets of the group {id}; check its name, and the link's patterns.");
    ApiError::new(ErrorCode::InvalidRequest, why)
}
