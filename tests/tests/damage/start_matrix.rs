//! Three controllers start from any state of their directories. They form a quorum, or a log names what helps.

use anyhow::{Context, Result};
use millrace_tests::cluster::Cluster;
use millrace_tests::damage::replace_dir;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use self::State::{Damaged, Down, Empty, Intact, OlderCopy};
use super::{TIMEOUT, data, plan, scratch, succeed};

const NODES: [i32; 3] = [1, 2, 3];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Intact,
    OlderCopy,
    Damaged,
    Empty,
    Down,
}

/// A stopped cluster. Only the older copies lack the topic `late`.
fn prepare(states: [State; 3]) -> Result<Cluster> {
    let mut cluster = Cluster::start(&plan(3)?)?;
    cluster.create_topic("early", 1, 3, &[])?;
    wait_for_topic(&mut cluster, "early")?;

    for (id, _) in NODES.into_iter().zip(states).filter(|(_, state)| *state == OlderCopy) {
        cluster.pause(id)?;
        replace_dir(&cluster.spec(id).data_dir(), &scratch(&cluster, id, "copy"))?;
        cluster.resume(id)?;
    }
    cluster.create_topic("late", 1, 3, &[])?;
    wait_for_topic(&mut cluster, "late")?;

    for id in NODES {
        cluster.kill9(id)?;
    }
    for (id, state) in NODES.into_iter().zip(states) {
        let dir = cluster.spec(id).data_dir();
        match state {
            OlderCopy => replace_dir(&scratch(&cluster, id, "copy"), &dir)?,
            Damaged => std::fs::write(dir.join("__cluster_metadata/CURRENT"), "damaged")?,
            Empty => std::fs::remove_dir_all(dir)?,
            Intact | Down => {}
        }
    }
    Ok(cluster)
}

fn wait_for_topic(cluster: &mut Cluster, topic: &str) -> Result<()> {
    cluster.wait(&format!("the topic {topic} on each running node"), TIMEOUT, |cluster| {
        let knows =
            |id| cluster.connect(id).and_then(|mut conn| conn.partitions(topic)).is_ok_and(|all| !all.is_empty());
        Ok(NODES.into_iter().filter(|id| cluster.pid(*id).is_some()).all(knows).then_some(()))
    })
}

fn check(states: [State; 3], rng: &mut StdRng) -> Result<()> {
    let nodes =
        |wanted: &[State]| Vec::from_iter(NODES.into_iter().filter(|id| wanted.contains(&states[*id as usize - 1])));
    let mut cluster = prepare(states)?;
    let earlier_logs = NODES.map(|id| cluster.log_text(id).len());
    let wait_for_advice = |cluster: &mut Cluster, text: &str| {
        cluster.wait(text, TIMEOUT, |cluster| {
            let mut logs = NODES.into_iter().zip(earlier_logs);
            Ok(logs.any(|(id, from)| cluster.log_text(id)[from..].contains(text)).then_some(()))
        })
    };

    let mut running = nodes(&[Intact, OlderCopy, Damaged, Empty]);
    running.shuffle(rng);
    for id in running {
        cluster.spawn(id)?;
    }

    if nodes(&[Intact]).len() < 2 {
        for id in nodes(&[Down]) {
            wait_for_advice(&mut cluster, &format!("controller {id} at "))?;
            cluster.spawn(id)?;
        }
    }

    match nodes(&[Intact, OlderCopy, Down])[..] {
        [] => return wait_for_advice(&mut cluster, "`millrace backup restore`"),
        [survivor] => {
            wait_for_advice(&mut cluster, "`millrace storage recover-quorum`")?;
            cluster.kill9(survivor)?;
            succeed(&cluster, &["storage", "recover-quorum", &data(&cluster, survivor), "--yes"])?;
            cluster.spawn(survivor)?;
        }
        _ => {}
    }
    wait_for_topic(&mut cluster, if nodes(&[Intact, Down]).is_empty() { "early" } else { "late" })
}

fn check_all(rows: impl IntoIterator<Item = [State; 3]>) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(1);
    rows.into_iter().try_for_each(|states| check(states, &mut rng).with_context(|| format!("{states:?}")))
}

#[test]
fn copies_start_beside_a_damaged_log() -> Result<()> {
    check_all([[Damaged, OlderCopy, OlderCopy]])
}

#[test]
fn the_log_names_the_remedy() -> Result<()> {
    check_all([[Damaged, Intact, Empty], [Empty, Damaged, Damaged]])
}

mod full {
    use super::*;

    const STATES: [State; 5] = [Intact, OlderCopy, Damaged, Empty, Down];

    /// The combinations of `first` with itself and the later states, each assigned to the nodes at random.
    fn check_from(first: State) -> Result<()> {
        let mut rng = StdRng::seed_from_u64(first as u64);
        let mut rows = Vec::new();
        for second in &STATES[first as usize..] {
            for third in &STATES[*second as usize..] {
                let mut row = [first, *second, *third];
                row.shuffle(&mut rng);
                rows.push(row);
            }
        }

        // Three empty nodes are a new cluster.
        check_all(rows.into_iter().filter(|row| *row != [Empty; 3]))
    }

    #[test]
    fn with_an_intact_log() -> Result<()> {
        check_from(Intact)
    }

    #[test]
    fn with_an_older_copy_at_best() -> Result<()> {
        check_from(OlderCopy)
    }

    #[test]
    fn without_a_running_log() -> Result<()> {
        check_from(Damaged)?;
        check_from(Empty)
    }
}
