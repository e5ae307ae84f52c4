//! Single requests on the controller listener.

use anyhow::Result;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, DescribeClusterRequest};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

use super::{TIMEOUT, address, connect, discover, start_controller};

const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
const ELECTION_NOT_NEEDED: i16 = 84;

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
    assert_eq!(served.iter().map(|api| api.api_key).collect::<Vec<_>>(), expected.map(|key| key as i16));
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
