//! The `sticky` task assignor. Active task counts differ by at most one. Within that bound a task stays with its
//! member, or else moves to one that has its state. No process gets two copies of a task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::task_offsets::TaskOffset;
use super::tasks::{Role, Task, Tasks};

/// The assignor's name in Kafka's settings and responses.
pub const NAME: &str = "sticky";

/// What the assignor knows about a member.
pub struct Candidate<'a> {
    pub process: &'a str,
    /// Its previous target.
    pub target: &'a Tasks,
    /// The state that it has on its disk.
    pub positions: &'a [TaskOffset],
}

/// `tasks` has each active task and its number of standbys, sorted. Returns the new targets in the order of `members`.
pub fn assign(members: &[Candidate<'_>], tasks: &[(Task, usize)]) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }

    let mut previous: BTreeMap<Task, Vec<usize>> = BTreeMap::new();
    for (at, member) in members.iter().enumerate() {
        for task in member.target {
            previous.entry(task.clone()).or_default().push(at);
        }
    }
    for (task, at) in local_state(members) {
        previous.entry(task).or_default().push(at);
    }

    let mut targets = Targets::new(members);
    let max_standbys = members.iter().map(|member| member.process).collect::<BTreeSet<_>>().len() - 1;
    let standbys = tasks.iter().flat_map(|(task, count)| vec![task.with_role(Role::Standby); max_standbys.min(*count)]);
    let mut total = 0;

    for mut left in [tasks.iter().map(|(task, _)| task.clone()).collect::<Vec<_>>(), standbys.collect()] {
        total += left.len();
        let share = total / members.len();
        let mut extra = total % members.len();
        extra = extra.saturating_sub(targets.tasks.iter().filter(|tasks| tasks.len() > share).count());

        // A member that must give up tasks keeps some of every subtopology.
        left.sort_by_key(|task| task.partition);
        for role in [Role::Active, Role::Standby] {
            left.retain(|task| {
                let holders = previous.get(&task.with_role(role)).into_iter().flatten().copied();
                let mut with_room = holders.filter(|at| targets.tasks[*at].len() < share + usize::from(extra > 0));
                let Some(at) = with_room.find(|at| targets.may_hold(*at, task)) else {
                    return true;
                };
                extra -= usize::from(targets.tasks[at].len() == share);
                targets.add(at, task.clone());
                false
            });
        }

        left.sort();
        for task in left {
            let least_loaded = targets.by_load.iter().map(|(_, _, at)| *at).find(|at| targets.may_hold(*at, &task));
            if let Some(at) = least_loaded {
                targets.add(at, task.clone());
            }
        }
    }

    targets.tasks
}

/// The state that members have reported, as standby tasks with the member's index. The most recent state comes first.
fn local_state(members: &[Candidate<'_>]) -> impl Iterator<Item = (Task, usize)> {
    let mut reports = Vec::new();
    for (at, member) in members.iter().enumerate() {
        reports.extend(member.positions.iter().map(|position| (position, at)));
    }
    reports.sort_by_key(|(position, _)| Reverse(position.offset));

    reports.into_iter().map(|(TaskOffset { subtopology, partition, .. }, at)| {
        (Task { subtopology: subtopology.as_str().into(), partition: *partition, role: Role::Standby }, at)
    })
}

struct Targets<'a> {
    tasks: Vec<Tasks>,
    /// Each member's process, and its rank in it. The rank spreads consecutive tasks over the processes.
    places: Vec<(&'a str, usize)>,
    /// Task count, rank and index of each member.
    by_load: BTreeSet<(usize, usize, usize)>,
    /// The tasks of each process, as active ones.
    held: BTreeSet<(&'a str, Task)>,
}

impl<'a> Targets<'a> {
    fn new(members: &[Candidate<'a>]) -> Self {
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        let mut places = Vec::with_capacity(members.len());
        for Candidate { process, .. } in members {
            let rank = *sizes.entry(process).and_modify(|n| *n += 1).or_default();
            places.push((*process, rank));
        }
        let by_load = places.iter().enumerate().map(|(at, (_, rank))| (0, *rank, at)).collect();
        Targets { tasks: vec![Tasks::new(); members.len()], places, by_load, held: BTreeSet::new() }
    }

    fn may_hold(&self, at: usize, task: &Task) -> bool {
        !self.held.contains(&(self.places[at].0, task.with_role(Role::Active)))
    }

    fn add(&mut self, at: usize, task: Task) {
        let (process, rank) = self.places[at];
        let load = self.tasks[at].len();
        self.by_load.remove(&(load, rank, at));
        self.by_load.insert((load + 1, rank, at));
        self.held.insert((process, task.with_role(Role::Active)));
        self.tasks[at].insert(task);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::streams::tasks_of;

    fn run(processes: &[usize], previous: &[Tasks], tasks: &[(Task, usize)]) -> Vec<Tasks> {
        let (none, names) = (Tasks::new(), ["p", "q", "r", "s"]);
        let members = processes.iter().enumerate().map(|(at, p)| Candidate {
            process: names[*p],
            target: previous.get(at).unwrap_or(&none),
            positions: &[],
        });
        assign(&Vec::from_iter(members), tasks)
    }

    fn active(target: &Tasks) -> Tasks {
        target.iter().filter(|task| task.role == Role::Active).cloned().collect()
    }

    proptest! {
        #[test]
        fn targets_are_complete_balanced_and_sticky(
            processes in prop::collection::vec(0..4usize, 2..8), partitions in 0..12, standbys in 0..3usize,
        ) {
            let of = |id, standbys| tasks_of(Role::Active, id, &Vec::from_iter(0..partitions)).map(move |t| (t, standbys));
            let tasks = Vec::from_iter(of("a", standbys).chain(of("b", 0)));
            let before = run(&processes[..processes.len() - 1], &[], &tasks);
            let after = run(&processes, &before, &tasks);
            for (task, standbys) in &tasks {
                let holding = |role| Vec::from_iter((0..after.len()).filter(|at| after[*at].contains(&task.with_role(role))));
                let (owners, copies) = (holding(Role::Active), holding(Role::Standby));
                prop_assert_eq!((owners.len(), copies.len()), (1, (BTreeSet::from_iter(&processes).len() - 1).min(*standbys)));
                prop_assert_eq!(BTreeSet::from_iter(owners.iter().chain(&copies).map(|at| processes[*at])).len(), 1 + copies.len());
            }
            let share = tasks.len() / after.len();
            prop_assert!(after.iter().all(|target| (share..=share + 1).contains(&active(target).len())));
            prop_assert!(before.iter().zip(&after).all(|(old, new)| active(new).is_subset(old) || standbys > 0));
            let again = run(&processes, &after, &tasks);
            prop_assert!(again.iter().map(active).eq(after.iter().map(active)));
        }
    }
}
