//! Many topics and partitions on a real disk.

use std::sync::Arc;

use super::{create, join, options};
use crate::{Controller, ControllerOptions};

#[tokio::test(flavor = "multi_thread")]
async fn ten_clients_create_topics_one_after_the_other() {
    const CLIENTS: usize = 10;
    const TOPICS: usize = 50;
    let dir = tempfile::tempdir().unwrap();
    let controller =
        Arc::new(Controller::start(ControllerOptions { dir: dir.path().into(), ..options() }).await.unwrap());
    join(&controller, 1).await;
    let before = controller.images().borrow().index;
    let clients = (0..CLIENTS).map(|client| {
        let controller = controller.clone();
        tokio::spawn(async move {
            for n in 0..TOPICS {
                assert!(create(&controller, &[format!("t{client}-{n}")], 3).await);
            }
        })
    });
    for client in clients.collect::<Vec<_>>() {
        client.await.unwrap();
    }
    let image = controller.images().borrow().clone();
    assert!(image.index - before < (CLIENTS * TOPICS) as u64, "no entry was shared");
    assert_eq!(image.topic_count(), CLIENTS * TOPICS);
    Arc::into_inner(controller).unwrap().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Controller::start(ControllerOptions { dir: dir.path().into(), ..options() });
    let controller = start().await.unwrap();
    join(&controller, 1).await;
    for n in 0..10 {
        assert!(create(&controller, &[format!("t{n}")], 1000).await);
    }
    controller.shutdown().await;
    // Each incarnation resigns and regains every leadership: the log grows by 20,000 records and is purged.
    for incarnation in 2..6 {
        let controller = start().await.unwrap();
        join(&controller, incarnation).await;
        let image = controller.images().borrow().clone();
        assert_eq!(image.partition_count(), 10_000);
        assert!(image.topics().all(|t| t.partitions.iter().all(|p| p.leader == 1)));
        controller.shutdown().await;
    }
}
