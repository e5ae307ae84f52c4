//! What consumers download and how long they wait, on a paused clock.

mod fixture;

use std::time::Duration;

use futures::future::join_all;
use millrace_replica::{Isolation, OffsetQuery, OffsetSpec};
use tokio::time::{sleep, timeout};

use fixture::{Consumer, GET_TIME, Leader, MIB, NOW_MS};

const MAX_DOWNLOADS_PER_BYTE: f64 = 1.2;
const MOMENT: Duration = Duration::from_secs(2);
/// `memory.limit` in MiB, the partitions, and the fetch size of each.
const REPLAYS: [(usize, i32, usize); 3] = [(256, 100, MIB), (64, 40, MIB / 4), (256, 10, MIB)];

fn check_downloads(ratios: &[f64]) {
    assert!(ratios.iter().all(|ratio| (1.0..=MAX_DOWNLOADS_PER_BYTE).contains(ratio)), "{ratios:.2?}");
}

#[tokio::test(start_paused = true)]
async fn a_paced_consumer_downloads_blocks_once() {
    let mut ratios = Vec::new();
    for (memory_mib, partitions, max_bytes) in REPLAYS {
        for rate in [1.0, 10.0, 100.0] {
            let leader = Leader::new(memory_mib, partitions, 4).await;
            let elapsed = leader.consumer(0..partitions, max_bytes).replay(rate).await;
            assert!(elapsed < Duration::from_secs_f64(f64::from(partitions) * 4.0 / rate) + MOMENT, "{elapsed:?}");
            ratios.push(leader.downloads_per_byte());
        }
    }
    check_downloads(&ratios);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_with_a_queue_downloads_blocks_once() {
    let mut ratios = Vec::new();
    for (memory_mib, partitions, max_bytes) in REPLAYS {
        let leader = Leader::new(memory_mib, partitions, 4).await;
        leader.consumer(0..partitions, max_bytes).replay_with_queue(10.0).await;
        ratios.push(leader.downloads_per_byte());
    }
    check_downloads(&ratios);
}

#[tokio::test(start_paused = true)]
async fn the_members_of_a_group_keep_each_others_blocks() {
    let mut ratios = Vec::new();
    for (memory_mib, partitions, max_bytes) in REPLAYS {
        for members in [2, 5, 10] {
            let leader = Leader::new(memory_mib, partitions, 4).await;
            let share = partitions / members;
            let consumers = (0..members).map(|member| leader.consumer(member * share..(member + 1) * share, max_bytes));
            join_all(consumers.map(|consumer| consumer.replay(10.0 / f64::from(members)))).await;
            ratios.push(leader.downloads_per_byte());
        }
    }
    check_downloads(&ratios);
}

#[tokio::test(start_paused = true)]
async fn a_fast_consumer_does_not_wait_for_each_block() {
    let leader = Leader::new(256, 1, 200).await;
    let elapsed = leader.consumer(0..1, MIB).replay(f64::INFINITY).await;

    assert!(elapsed < GET_TIME * 20, "{elapsed:?} for 100 blocks");
    check_downloads(&[leader.downloads_per_byte()]);
}

#[tokio::test(start_paused = true)]
async fn the_memory_of_a_replay_returns_but_a_slow_consumer_keeps_its_blocks() {
    let leader = Leader::new(256, 2, 8).await;

    for partition in 0..2 {
        // Over half an hour.
        leader.consumer(partition..partition + 1, MIB / 8).replay(0.004).await;
        assert!(leader.reader.cached_bytes() > 0);

        sleep(Duration::from_secs(601)).await;
        assert_eq!(leader.reader.cached_bytes(), 0);
    }
    check_downloads(&[leader.downloads_per_byte()]);
}

#[tokio::test(start_paused = true)]
async fn partitions_take_turns() {
    const TWO_BLOCKS: i64 = 32;

    for pause in [GET_TIME, Duration::from_secs(3)] {
        let leader = Leader::new(64, 40, 12).await;
        let mut consumer = leader.consumer(0..40, MIB);
        while consumer.offsets.len() == 40 {
            let offsets = consumer.offsets.iter().map(|(_, offset)| *offset);
            assert!(offsets.clone().max().unwrap() - offsets.min().unwrap() <= TWO_BLOCKS, "{:?}", consumer.offsets);
            consumer.fetch().await;
            sleep(pause).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_paused_consumer_delays_another_only_for_a_moment() {
    for pause_seconds in [0, 3, 3_600] {
        let leader = Leader::new(64, 41, 8).await;
        let mut paused = leader.consumer(0..40, MIB / 4);
        paused.fetch().await;
        sleep(Duration::from_secs(pause_seconds)).await;

        timeout(MOMENT, leader.consumer(40..41, MIB).replay(f64::INFINITY)).await.unwrap();
        timeout(MOMENT, paused.fetch()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn lag_queries_do_not_keep_the_cache() {
    let leader = Leader::new(64, 16, 2).await;
    leader.consumer(0..8, 0).fetch().await;
    let mut consumers: Vec<_> = (8..16).map(|index| leader.consumer(index..index + 1, 1)).collect();

    timeout(MOMENT, join_all(consumers.iter_mut().map(Consumer::fetch))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_never_advances_does_not_keep_the_cache() {
    let leader = Leader::new(64, 9, 2).await;
    let stuck = async {
        loop {
            leader.consumer(0..8, 1).fetch().await;
            sleep(GET_TIME).await;
        }
    };
    let other = async {
        sleep(MOMENT).await;
        leader.consumer(8..9, MIB).fetch().await
    };

    tokio::select! {
        () = stuck => {}
        fetched = timeout(Duration::from_secs(12), other) => assert!(fetched.is_ok()),
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_by_time_does_not_use_the_bucket_of_the_fetches() {
    let leader = Leader::new(64, 1, 4).await;
    let spec = OffsetSpec::Timestamp(NOW_MS);
    let query =
        OffsetQuery { spec, isolation: Isolation::ReadUncommitted, current_leader_epoch: -1, any_replica: false };

    let listed = timeout(GET_TIME / 2, leader.partition(0).list_offset(query)).await.unwrap();
    assert_eq!(listed.unwrap().unwrap().offset, 0);
}
