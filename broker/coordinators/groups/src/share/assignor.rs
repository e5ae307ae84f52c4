//! The `simple` assignor. Every partition gets a member and every member a partition, so partitions are shared only
//! if there are more members than partitions. Members keep their partitions where the balance allows it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use crate::types::{Assignment, Partition};

/// The partitions of all topics that have the same subscribers, by those subscribers' indexes.
pub type Pools = BTreeMap<Vec<usize>, Vec<Partition>>;

/// Returns the new target of each member of `current`.
pub fn assign(pools: &Pools, current: &[&Assignment]) -> Vec<Assignment> {
    let mut targets = vec![Assignment::new(); current.len()];
    for (members, partitions) in pools.iter().filter(|(members, pool)| !members.is_empty() && !pool.is_empty()) {
        assign_pool(members, partitions, current, &mut targets);
    }
    targets
}

fn assign_pool(members: &[usize], partitions: &[Partition], current: &[&Assignment], targets: &mut [Assignment]) {
    let sharing = members.len().div_ceil(partitions.len());
    let places = sharing * partitions.len();
    let mut free: BTreeMap<_, _> = partitions.iter().map(|partition| (*partition, sharing)).collect();
    let mut members = Vec::from_iter(members.iter().map(|member| {
        let held = current[*member].iter().filter(|partition| free.contains_key(partition));
        (*member, Vec::from_iter(held))
    }));

    // The larger quotas go to the members that can keep the most.
    members.sort_by_key(|(_, held)| Reverse(held.len()));
    let mut unfilled = VecDeque::new();
    for (rank, (member, held)) in members.iter().enumerate() {
        let mut quota = places / members.len() + usize::from(rank < places % members.len());
        for partition in held {
            if let Some(left) = free.get_mut(partition).filter(|left| quota > 0 && **left > 0) {
                *left -= 1;
                quota -= 1;
                targets[*member].insert(**partition);
            }
        }
        if quota > 0 {
            unfilled.push_back((*member, quota));
        }
    }

    for (partition, left) in free {
        for _ in 0..left {
            let at = unfilled.iter().position(|(member, _)| !targets[*member].contains(&partition));
            // Otherwise the partition already has a member, and so does every member that could take it.
            let Some((member, quota)) = at.and_then(|at| unfilled.remove(at)) else { break };
            targets[member].insert(partition);
            if quota > 1 {
                unfilled.push_back((member, quota - 1));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_metadata::TopicId;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn assignments_are_complete_balanced_and_sticky(sizes in vec((1..12usize, 1..12i32), 1..6)) {
            let mut targets = Vec::<Assignment>::new();
            for (members, partitions) in sizes {
                let all = Vec::from_iter((0..partitions).map(|index| (TopicId([1; 16]), index)));
                let pools = Pools::from([(Vec::from_iter(0..members), all.clone())]);
                targets.resize(members, Assignment::new());
                let before = targets;
                targets = assign(&pools, &Vec::from_iter(&before));
                prop_assert_eq!(Assignment::from_iter(targets.iter().flatten().copied()), Assignment::from_iter(all));
                let counts = || targets.iter().map(Assignment::len);
                let (least, most) = (counts().min().unwrap(), counts().max().unwrap());
                prop_assert!(least >= 1 && most - least <= 1, "{targets:?}");
                let again = assign(&pools, &Vec::from_iter(&targets));
                prop_assert!(targets.iter().zip(&again).all(|(old, new)| old.is_subset(new)), "{targets:?} {again:?}");
            }
        }
    }
}
