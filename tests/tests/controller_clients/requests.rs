//! Single requests on the controller listener.

use anyhow::Result;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, DescribeClusterRequest};
use kafka_protocol::protocol::Request;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_wire::messages::{self, UnregisterControllerRequest};

use super::{TIMEOUT, address, connect, discover, start_controller};

const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
const ELECTION_NOT_NEEDED: i16 = 84;
const INVALID_REQUEST: i16 = 42;
const REBOOTSTRAP_REQUIRED: i16 = 129;
const CONTROLLER_ID_NOT_REGISTERED: i16 = 136;

#[test]
fn a_controller_serves_the_admin_apis_and_no_others() -> Result<()> {
    use ApiKey::*;
    let mut cluster = Plan::split(Peer::Millrace, 1, 1).prepare()?;
    start_controller(&mut cluster, 101)?;
    let mut conn = connect(&cluster, 101)?;
    let served = conn.request(0, &ApiVersionsRequest::default())?.api_keys;
    // Kafka's list for controllers, without the APIs between nodes.
    let expected = [
        SaslHandshake,
        ApiVersions,
        CreateTopics,
        DeleteTopics,
        DescribeAcls,
        CreateAcls,
        DeleteAcls,
        DescribeConfigs,
        AlterConfigs,
        SaslAuthenticate,
        CreatePartitions,
        CreateDelegationToken,
        RenewDelegationToken,
        ExpireDelegationToken,
        DescribeDelegationToken,
        ElectLeaders,
        IncrementalAlterConfigs,
        AlterPartitionReassignments,
        ListPartitionReassignments,
        AlterClientQuotas,
        DescribeUserScramCredentials,
        AlterUserScramCredentials,
        DescribeQuorum,
        UpdateFeatures,
        DescribeCluster,
        UnregisterBroker,
        AddRaftVoter,
        RemoveRaftVoter,
    ];
    let expected = expected.map(|key| key as i16).into_iter().chain([UnregisterControllerRequest::KEY]);
    assert_eq!(served.iter().map(|api| api.api_key).collect::<Vec<_>>(), Vec::from_iter(expected));
    assert_eq!(conn.request(1, &DescribeClusterRequest::default())?.error_code, MISMATCHED_ENDPOINT_TYPE);
    assert!(conn.brokers().is_err(), "Metadata was served");

    cluster.start_node(1)?;
    let mut conn = connect(&cluster, 101)?;
    assert_eq!(conn.create_topic("orders", 1, &[])?, 0);
    cluster.wait_in_sync("orders", TIMEOUT)?;
    assert!([0, ELECTION_NOT_NEEDED].contains(&conn.elect_preferred()?));
    assert_eq!(conn.delete_topic("orders")?, 0);
    Ok(())
}

#[test]
fn clients_discover_every_controller_and_follow_a_failover() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).dynamic())?;
    let lost = cluster.active_controller()?;
    let survivor = lost % 3 + 1;
    let found = discover(&mut connect(&cluster, survivor)?)?;
    let endpoints: Vec<_> = found.brokers.iter().map(|n| (n.broker_id.0, format!("{}:{}", &*n.host, n.port))).collect();
    assert_eq!(endpoints, [1, 2, 3].map(|id| (id, address(&cluster, id).to_string())));
    cluster.kill9(lost)?;
    cluster.wait_controller_reachable(TIMEOUT)?;
    let mut conn = connect(&cluster, survivor)?;
    let active = cluster.wait("another active controller", TIMEOUT, |_| {
        Ok(Some(discover(&mut conn)?.controller_id.0).filter(|id| ![lost, -1].contains(id)))
    })?;
    assert_eq!(connect(&cluster, active)?.quorum()?.leader, active);
    Ok(())
}

#[test]
fn only_a_broker_compares_the_ids_in_api_versions() -> Result<()> {
    let cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    let own = discover(&mut connect(&cluster, 1)?)?.cluster_id.to_string();
    let cases = [
        (None, -1, 0, 0),
        (Some(&*own), 1, 0, 0),
        (Some(&*own), 2, REBOOTSTRAP_REQUIRED, 0),
        (Some("another-cluster"), 1, REBOOTSTRAP_REQUIRED, 0),
        (Some(&*own), -1, INVALID_REQUEST, INVALID_REQUEST),
        (None, 1, INVALID_REQUEST, INVALID_REQUEST),
    ];

    for (cluster_id, node_id, of_broker, of_controller) in cases {
        let request = messages::ApiVersionsRequest {
            client_software_name: "test".into(),
            client_software_version: "1".into(),
            cluster_id: cluster_id.map(str::to_owned),
            node_id,
        };
        assert_eq!(cluster.connect(1)?.request(5, &request)?.error_code, of_broker, "{request:?}");
        assert_eq!(connect(&cluster, 1)?.request(5, &request)?.error_code, of_controller, "{request:?}");
    }
    Ok(())
}

#[test]
fn a_voter_and_an_unknown_controller_cannot_be_unregistered() -> Result<()> {
    let cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;

    for mut conn in [cluster.connect(1)?, connect(&cluster, 1)?] {
        let mut unregister = |controller_id| conn.request(0, &UnregisterControllerRequest { controller_id });
        assert_eq!(unregister(1)?.error_code, INVALID_REQUEST);
        assert_eq!(unregister(7)?.error_code, CONTROLLER_ID_NOT_REGISTERED);
    }
    Ok(())
}
