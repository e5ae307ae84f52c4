//! Deleting a config that is not set succeeds and changes nothing, whether or not such a config could exist.

use anyhow::Result;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{AlterClientQuotasRequest, IncrementalAlterConfigsRequest};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

const DELETE: i8 = 1;
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

#[test]
fn deleting_an_absent_config_succeeds() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 1))?;
    cluster.create_topic("t", 1, 1, &[])?;
    let mut conn = cluster.connect(1)?;
    // Unknown, unset, read-only, and valid only for one broker or listener.
    let keys = ["no.such", "retention.ms", "log.dirs", "ssl.keystore.location", "listener.name.x.ssl.key.password"];
    for (kind, name) in [(TOPIC, "t"), (GROUP, "g"), (BROKER, "1"), (BROKER, "")] {
        let delete = |key: &'static str| AlterableConfig::default().with_name(key.into()).with_config_operation(DELETE);
        let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(name.into());
        let resources = vec![resource.with_configs(keys.map(delete).to_vec())];
        let response = conn.request(1, &IncrementalAlterConfigsRequest::default().with_resources(resources))?;
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }
    let user = EntityData::default().with_entity_type("user".into()).with_entity_name(Some("ann".into()));
    let remove = |key: &'static str| OpData::default().with_key(key.into()).with_remove(true);
    let ops = ["no.such", "producer_byte_rate", "connection_creation_rate"].map(remove).to_vec();
    let entries = vec![EntryData::default().with_entity(vec![user]).with_ops(ops)];
    let response = conn.request(1, &AlterClientQuotasRequest::default().with_entries(entries))?;
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
    Ok(())
}
