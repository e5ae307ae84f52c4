use super::*;

type Assignment = Vec<Vec<BrokerId>>;

/// Partitions of one topic, on targets without a limit. An empty rack name means none.
fn cluster<'a>(assignment: &'a [Vec<BrokerId>], sizes: &[u64], racks: &[&str]) -> Cluster<'a> {
    let partitions = assignment.iter().zip(sizes.iter().cycle());
    let target = |rack: &&str| Target { rack: (!rack.is_empty()).then(|| (*rack).to_owned()), room_bytes: u64::MAX };
    Cluster {
        partitions: partitions.map(|(replicas, bytes)| Partition { topic: "t", replicas, bytes: *bytes }).collect(),
        targets: (1..).zip(racks.iter().map(target)).collect(),
        ..Cluster::default()
    }
}

fn balanced(cluster: &Cluster<'_>, goals: &[Goal]) -> Assignment {
    let mut assignment: Assignment = cluster.partitions.iter().map(|partition| partition.replicas.to_vec()).collect();
    for (at, replicas) in balance(cluster, goals) {
        assignment[at] = replicas;
    }
    assignment
}

fn replicas(assignment: &[Vec<BrokerId>], id: BrokerId) -> usize {
    assignment.iter().filter(|replicas| replicas.contains(&id)).count()
}

fn leaders(assignment: &[Vec<BrokerId>], id: BrokerId) -> usize {
    assignment.iter().filter(|replicas| replicas[0] == id).count()
}

fn limit(cluster: &mut Cluster<'_>, id: BrokerId, room_bytes: u64) {
    cluster.targets.get_mut(&id).unwrap().room_bytes = room_bytes;
}

#[test]
fn a_new_broker_gets_its_share_and_the_others_keep_the_rest() {
    let before: Assignment = (0..9).map(|at| vec![1 + at % 2, 2 - at % 2]).collect();
    let after = balanced(&cluster(&before, &[10], &[""; 3]), &Goal::ALL);
    assert_eq!([1, 2, 3].map(|id| replicas(&after, id)), [6, 6, 6], "{after:?}");
    assert_eq!([1, 2, 3].map(|id| leaders(&after, id)), [3, 3, 3], "{after:?}");
    assert_eq!(balanced(&cluster(&after, &[10], &[""; 3]), &Goal::ALL), after);
}

#[test]
fn replicas_are_spread_across_racks() {
    let before = [vec![1, 2], vec![2, 1], vec![3, 1]];
    let after = balanced(&cluster(&before, &[1], &["a", "a", "b", "b"]), &Goal::ALL);
    assert!(after.iter().all(|replicas| (replicas[0] <= 2) != (replicas[1] <= 2)), "{after:?}");
}

#[test]
fn large_partitions_are_weighed() {
    let before = [vec![1], vec![1], vec![2], vec![2]];
    let after = balanced(&cluster(&before, &[100, 100, 1, 1], &[""; 2]), &Goal::ALL);
    assert_ne!(after[0], after[1]);
}

#[test]
fn small_partitions_do_not_make_up_for_a_large_one() {
    let before: Assignment = (0..24).map(|at| vec![1 + at % 3, 1 + (at + 1) % 3]).collect();
    let mut sizes = vec![0; 24];
    sizes[0] = 1000;
    assert_eq!(balanced(&cluster(&before, &sizes, &[""; 3]), &Goal::ALL), before);
}

#[test]
fn prefers_moving_small_partitions() {
    let before = vec![vec![1, 2]; 12];
    let mut sizes = vec![0; 12];
    sizes[11] = 1000;
    let after = balanced(&cluster(&before, &sizes, &[""; 3]), &Goal::ALL);
    assert_eq!([1, 2, 3].map(|id| replicas(&after, id)), [8, 8, 8], "{after:?}");
    assert!(!after[11].contains(&3), "{after:?}");
}

#[test]
fn a_target_gets_only_what_it_has_room_for() {
    let before: Assignment = (0..6).map(|at| vec![if at < 5 { 1 } else { 2 }]).collect();
    let mut cluster = cluster(&before, &[10], &[""; 3]);
    limit(&mut cluster, 2, 0);
    assert_eq!([1, 2, 3].map(|id| replicas(&balanced(&cluster, &Goal::ALL), id)), [3, 1, 2]);

    limit(&mut cluster, 3, 15);
    assert_eq!([1, 2, 3].map(|id| replicas(&balanced(&cluster, &Goal::ALL), id)), [4, 1, 1]);
}

#[test]
fn a_filling_disk_loses_its_excess_within_its_rack() {
    let before = vec![vec![1, 2]; 5];
    let mut cluster = cluster(&before, &[100, 40, 30, 8, 500], &["a", "b", "b", "a"]);
    limit(&mut cluster, 4, 1000);
    // The last partition is in another directory.
    cluster.filling = vec![FillingDisk { broker: 1, excess_bytes: 45, partitions: vec![0, 1, 2, 3] }];
    assert_eq!(balance(&cluster, &[]), BTreeMap::from([(1, vec![4, 2]), (3, vec![4, 2])]));

    limit(&mut cluster, 4, 0);
    assert_eq!(balance(&cluster, &[]), BTreeMap::new());
}

#[test]
fn leadership_passes_along_a_chain() {
    // Broker 1 shares no partition with broker 3, and leads only one more than broker 2.
    let before = [vec![1, 2], vec![1, 2], vec![2, 3]];
    assert_eq!(balanced(&cluster(&before, &[0], &[""; 3]), &[Goal::Leaders]), [[2, 1], [1, 2], [3, 2]]);
}

#[test]
fn each_topic_gets_even_leaders() {
    let before: Assignment = (0..60).map(|at| vec![1 + at % 2, 2 - at % 2, 3]).collect();
    let mut cluster = cluster(&before, &[0], &[""; 3]);
    for partition in &mut cluster.partitions[48..] {
        partition.topic = "small";
    }

    let after = balanced(&cluster, &[Goal::Leaders]);
    assert_eq!([1, 2, 3].map(|id| leaders(&after[..48], id)), [16; 3]);
    assert_eq!([1, 2, 3].map(|id| leaders(&after[48..], id)), [4; 3]);
}

#[test]
fn only_targets_gain_leaders() {
    let before = vec![vec![1, 3, 2]; 4];
    let after = balanced(&cluster(&before, &[0], &[""; 2]), &[Goal::Leaders]);
    assert_eq!([1, 2, 3].map(|id| leaders(&after, id)), [2, 2, 0]);
}

/// Tries every assignment of five partitions to pairs of four brokers, against every choice of leaders.
#[test]
fn no_other_order_has_more_even_leaders() {
    const PARTITIONS: u32 = 5;
    let pairs = [[1, 2], [1, 3], [2, 3], [2, 4], [3, 4], [4, 1]];
    let cost = |assignment: &Assignment| (1..=4).map(|id| leaders(assignment, id).pow(2)).sum::<usize>();

    for number in 0..pairs.len().pow(PARTITIONS) {
        let pair = |at: u32| pairs[number / pairs.len().pow(at) % pairs.len()];
        let ordered = |choice: usize| -> Assignment {
            (0..PARTITIONS).map(|at| vec![pair(at)[choice >> at & 1], pair(at)[1 - (choice >> at & 1)]]).collect()
        };
        let best = (0..1 << PARTITIONS).map(|choice| cost(&ordered(choice))).min();

        let before = ordered(0);
        assert_eq!(Some(cost(&balanced(&cluster(&before, &[0], &[""; 4]), &[Goal::Leaders]))), best, "{before:?}");
    }
}

#[test]
fn every_replica_of_a_removed_broker_is_replaced() {
    let assignment = vec![vec![8, 1, 9]; 6];
    let cluster = Cluster { removed: [8, 9].into(), ..cluster(&assignment, &[1], &["", "", ""]) };
    let plan = balance(&cluster, &Goal::ALL);
    assert_eq!(plan.len(), 6);
    assert!(plan.values().all(|replicas| (1..=3).all(|id| replicas.contains(&id))), "{plan:?}");
}
