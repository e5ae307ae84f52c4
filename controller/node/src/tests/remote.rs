//! Brokers without a local controller: following the metadata, submitting commands, and fencing.

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::command::{Heartbeat, NewTopic};
use millrace_metadata::features::{GROUP_VERSION, LEGACY_TABLE, TABLE};
use millrace_metadata::{Command, ErrorCode, Image, Reply};
use tokio::sync::watch;

use super::quorum::{TIMEOUT, leader_of, start_all, three};
use super::registration;
use crate::{Controller, ControllerLink, Dialer, HeartbeatSession, RemoteOptions, StartError};

fn servers(nodes: &[super::quorum::Node]) -> Vec<(String, u16)> {
    let port = |node: &super::quorum::Node| node.options.listener.as_ref().unwrap().local_addr().unwrap().port();
    nodes.iter().map(|node| ("127.0.0.1".to_owned(), port(node))).collect()
}

async fn connect(servers: &[(String, u16)]) -> ControllerLink {
    let options =
        RemoteOptions { servers: servers.to_vec(), cluster_id: None, features: TABLE, dialer: Dialer::default() };
    ControllerLink::connect(options).await.unwrap()
}

/// Creates a topic, retrying across leader changes.
async fn create(link: &ControllerLink, name: &str) {
    let created = async {
        loop {
            let topics = vec![NewTopic::new(name, 1, 1)];
            let reply = link.submit(Command::CreateTopics { topics, validate_only: false }).await;
            let done = matches!(reply, Ok(Reply::CreateTopics(results)) if results[0].is_ok());
            if done || link.images().borrow().topic(name).is_some() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, created).await.expect("the topic was not created");
}

async fn register(link: &ControllerLink, incarnation: u8) -> i64 {
    let cluster_id = link.cluster_id().to_owned();
    let command = Command::RegisterBroker { cluster_id, registration: registration(incarnation), unclean: false };
    match link.submit(command).await {
        Ok(Reply::RegisterBroker(Ok(registered))) => registered.epoch,
        other => panic!("{other:?}"),
    }
}

fn beat(link: &ControllerLink, broker_epoch: i64) -> Heartbeat {
    Heartbeat::new(1, broker_epoch, link.images().borrow().index)
}

async fn attend(link: &ControllerLink, epoch: i64) -> HeartbeatSession {
    let opened = async {
        loop {
            if let Ok(mut session) = link.open_heartbeat_session().await
                && session.send(beat(link, epoch)).await.is_ok()
            {
                return session;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, opened).await.unwrap()
}

async fn until(images: &mut watch::Receiver<Arc<Image>>, what: impl FnMut(&Arc<Image>) -> bool) {
    tokio::time::timeout(TIMEOUT, images.wait_for(what)).await.expect("it never happened").unwrap();
}

fn is_fenced(image: &Image) -> bool {
    image.broker(1).is_some_and(|broker| broker.fenced)
}

#[tokio::test(flavor = "multi_thread")]
async fn watcher_fails_over_to_another_controller() {
    let nodes = three(usize::MAX);
    let mut controllers = start_all(&nodes).await;
    let link = connect(&servers(&nodes)).await;
    assert_eq!(link.cluster_id(), "cluster");
    let epoch = register(&link, 1).await;
    let session = attend(&link, epoch).await;
    create(&link, "a").await;
    until(&mut controllers[0].images(), |image| image.topic("a").is_some()).await;
    assert_eq!(*link.images().borrow().topic("a").unwrap(), *controllers[0].images().borrow().topic("a").unwrap());
    // The link watches this controller first, and it may be the leader.
    controllers.remove(0).shutdown().await;
    drop(session);
    let _session = attend(&link, epoch).await;
    create(&link, "b").await;
    let quorum = link.quorum().await.unwrap();
    assert_eq!(quorum.voters.len(), 3);
    // No entry is applied twice or skipped.
    let behind = connect(&servers(&nodes)).await;
    let mut images = behind.images();
    until(&mut images, |image| image.topic("b").is_some()).await;
    until(&mut controllers[0].images(), |image| image.topic("b").is_some()).await;
    let (left, right) = (link.images().borrow().clone(), controllers[0].images().borrow().clone());
    assert!(left.topics().eq(right.topics()) && left.brokers().eq(right.brokers()));
    for controller in controllers {
        controller.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_watcher_gets_an_image_and_then_entries() {
    let nodes = three(20);
    let alone = &nodes[..1];
    let options = crate::ControllerOptions { voters: Vec::new(), cluster_id: None, ..nodes[0].options.clone() };
    let start = || Controller::start_on(nodes[0].kv.clone(), options.clone(), nodes[0].snapshot_after);
    let first = ControllerLink::local(start().await.unwrap());
    let epoch = register(&first, 1).await;
    assert!(first.open_heartbeat_session().await.unwrap().send(beat(&first, epoch)).await.is_ok());
    for n in 0..30 {
        create(&first, &format!("t{n}")).await;
    }
    first.shutdown().await;
    // After a restart the window of recent entries is empty, so the watcher needs an image.
    let again = ControllerLink::local(start().await.unwrap());
    let link = connect(&servers(alone)).await;
    assert_eq!(link.images().borrow().topic_count(), 30);
    create(&again, "new").await;
    let mut images = link.images();
    until(&mut images, |image| image.topic("new").is_some()).await;
    let (left, right) = (images.borrow().clone(), again.images().borrow().clone());
    assert_eq!(*left, *right);
    again.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_cluster_id_or_old_version_is_rejected() {
    let nodes = three(usize::MAX);
    let controllers = start_all(&nodes).await;
    let options = RemoteOptions {
        servers: servers(&nodes),
        cluster_id: Some("another".into()),
        features: TABLE,
        dialer: Dialer::default(),
    };
    let refused = ControllerLink::connect(options).await;
    assert!(matches!(refused, Err(StartError::WrongCluster { found, .. }) if found == "cluster"));
    let old =
        RemoteOptions { servers: servers(&nodes), cluster_id: None, features: LEGACY_TABLE, dialer: Dialer::default() };
    let refused = ControllerLink::connect(old).await;
    assert!(matches!(refused, Err(StartError::TooNew { name, level: 1, known: 0 }) if name == GROUP_VERSION));
    for controller in controllers {
        controller.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_connection_fences_and_a_change_of_controllers_does_not() {
    let nodes = three(usize::MAX);
    let mut controllers = start_all(&nodes).await;
    let link = connect(&servers(&nodes)).await;
    let epoch = register(&link, 1).await;
    let mut session = attend(&link, epoch).await;
    let mut images = link.images();
    until(&mut images, |image| !is_fenced(image)).await;
    // The active controller stops; the broker notices and reconnects within its grace period.
    let leader = leader_of(&controllers).await;
    let ended = tokio::spawn(async move {
        tokio::time::timeout(TIMEOUT, session.closed()).await.expect("the broker did not notice the shutdown");
    });
    controllers.remove(leader).shutdown().await;
    ended.await.unwrap();
    let session = attend(&link, epoch).await;
    tokio::time::sleep(Duration::from_millis(600)).await;
    assert!(!is_fenced(&images.borrow()));
    // The session outlasts the test, so only the broken connection can fence the broker.
    drop(session);
    until(&mut images, |image| is_fenced(image)).await;
    // The next incarnation need not wait for the old session to expire.
    assert!(register(&link, 2).await > epoch);
    let error = link.open_heartbeat_session().await.unwrap().send(beat(&link, epoch)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::StaleBrokerEpoch);
    for controller in controllers {
        controller.shutdown().await;
    }
}
