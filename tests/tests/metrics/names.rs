//! The metric names that third-party dashboards query.

use millrace_tests::harness::{http_get, metrics, proc};
use millrace_tests::raw::{Conn, FetchPart};

use super::{TIMEOUT, produce, set, start, value};

/// Used by public dashboards for the JMX exporter's common rules.
const JMX: [&str; 48] = [
    "kafka_controller_kafkacontroller_activecontrollercount",
    "kafka_controller_kafkacontroller_globalpartitioncount",
    "kafka_controller_kafkacontroller_globaltopiccount",
    "kafka_controller_kafkacontroller_offlinepartitionscount",
    "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
    "kafka_network_requestmetrics_requests_total{request=\"Produce\"}",
    "kafka_network_requestmetrics_totaltimems{request=\"Produce\",quantile=\"0.99\"}",
    "kafka_network_requestmetrics_totaltimems{request=\"FetchConsumer\",quantile=\"0.99\"}",
    "kafka_network_socketserver_networkprocessoravgidle_percent",
    "kafka_server_socket_server_metrics_connection_count{listener=\"PLAINTEXT\"}",
    "kafka_server_brokertopicmetrics_bytesin_total",
    "kafka_server_brokertopicmetrics_bytesin_total{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_bytesout_total",
    "kafka_server_brokertopicmetrics_messagesin_total",
    "kafka_server_brokertopicmetrics_failedproducerequests_total",
    "kafka_server_brokertopicmetrics_failedfetchrequests_total",
    "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    "kafka_server_replicamanager_isrshrinks_total",
    "kafka_server_replicamanager_isrexpands_total",
    "kafka_server_replicamanager_leadercount",
    "kafka_server_replicamanager_partitioncount",
    "kafka_server_replicamanager_underreplicatedpartitions",
    "kafka_server_replicamanager_underminisrpartitioncount",
    "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"}",
    "kafka_cluster_partition_atminisr{topic=\"t\",partition=\"0\"}",
    "kafka_cluster_partition_underminisr{topic=\"t\",partition=\"0\"}",
    "kafka_cluster_partition_replicascount{topic=\"t\",partition=\"0\"}",
    "kafka_cluster_partition_underreplicated{topic=\"t\",partition=\"0\"}",
    "kafka_controller_controllerstats_uncleanleaderelections_total",
    "kafka_coordinator_group_groupmetadatamanager_numgroupsempty",
    "kafka_log_log_size{topic=\"t\",partition=\"0\"}",
    "kafka_network_socketserver_networkprocessoravgidlepercent",
    "kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_totalproducerequests_total{topic=\"t\"}",
    "kafka_server_kafkaserver_brokerstate",
    "kafka_server_kafkaserver_linux_disk_read_bytes",
    "kafka_server_kafkaserver_linux_disk_write_bytes",
    "kafka_server_raftmetrics_current_epoch",
    "kafka_server_raftmetrics_current_leader",
    "kafka_server_raftmetrics_high_watermark",
    // As from kafka_exporter.
    "kafka_brokers",
    "kafka_consumergroup_current_offset{consumergroup=\"g\",topic=\"t\",partition=\"0\"}",
    "kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"0\"}",
    "kafka_topic_partition_current_offset{topic=\"t\",partition=\"0\"}",
    "kafka_topic_partition_in_sync_replica{topic=\"t\",partition=\"0\"}",
    "kafka_topic_partition_under_replicated_partition{topic=\"t\",partition=\"0\"}",
    "kafka_topic_partitions{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}",
];

/// Additionally used by Confluent's dashboards.
const CONFLUENT: [&str; 12] = [
    "kafka_controller_controllerstats_uncleanleaderelectionspersec",
    "kafka_log_log_logendoffset{topic=\"t\",partition=\"0\"}",
    "kafka_log_log_logstartoffset{topic=\"t\",partition=\"0\"}",
    "kafka_network_requestmetrics_requestspersec{request=\"Produce\"}",
    "kafka_server_brokertopicmetrics_bytesinpersec{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_bytesoutpersec{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_messagesinpersec{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_totalfetchrequestspersec{topic=\"t\"}",
    "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate",
    "kafka_server_replicamanager_isrexpandspersec",
    "kafka_server_replicamanager_isrshrinkspersec",
    "kafka_server_socketservermetrics_connection_count{listener=\"PLAINTEXT\"}",
];

/// Used by dashboards for Amazon MSK's open monitoring.
const MSK: [&str; 11] = [
    "kafka_controller_KafkaController_Value{name=\"ActiveControllerCount\"}",
    "kafka_controller_KafkaController_Value{name=\"OfflinePartitionsCount\"}",
    "kafka_controller_KafkaController_Value{name=\"GlobalTopicCount\"}",
    "kafka_server_ReplicaManager_Value{name=\"UnderReplicatedPartitions\"}",
    "kafka_server_BrokerTopicMetrics_Count{name=\"MessagesInPerSec\"}",
    "kafka_server_BrokerTopicMetrics_OneMinuteRate{name=\"TotalProduceRequestsPerSec\"}",
    "kafka_server_BrokerTopicMetrics_OneMinuteRate{name=\"BytesInPerSec\",topic=\"t\"}",
    "kafka_network_RequestMetrics_Mean{name=\"TotalTimeMs\",request=\"Produce\"}",
    "kafka_network_RequestMetrics_999thPercentile{name=\"TotalTimeMs\",request=\"Produce\"}",
    "kafka_consumer_group_ConsumerLagMetrics_Value{name=\"SumOffsetLag\",groupId=\"g\",topic=\"t\"}",
    "kafka_consumer_group_ConsumerLagMetrics_Value{name=\"MaxOffsetLag\",groupId=\"g\",topic=\"t\"}",
];

#[test]
fn dashboards_for_kafka_and_msk_find_their_series() {
    let (broker, http) = start(&[]);
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    conn.coordinator("g").unwrap();
    // Retention would delete old records, which then are no lag.
    produce(&mut conn, "t", 0, 10, super::now_ms());
    conn.fetch(&FetchPart { topic: "t", partition: 0, offset: 0, max_bytes: 1 << 20 }, 0).unwrap();
    proc::wait_for("a commit", TIMEOUT, || Ok((conn.commit("g", "t", 3)? == 0).then_some(()))).unwrap();
    assert!(!metrics(http).unwrap().contains("\nkafka_"));
    set(&broker, http, "metrics.names=[jmx,msk]", |page| page.contains("\nkafka_"));
    set(&broker, http, "metrics.level=PER_TOPIC_PER_PARTITION", |page| page.contains("\nkafka_log_log_size"));
    let page = metrics(http).unwrap();
    let missing: Vec<&&str> =
        JMX.iter().chain(&CONFLUENT).chain(&MSK).filter(|name| value(&page, name).is_none()).collect();
    assert!(missing.is_empty(), "{missing:#?} are not in\n{page}");
    assert_eq!(value(&page, JMX[23]), Some(7.0));
    assert!(!page.contains("brokertopicmetrics_remote"), "tiered storage is off");
    assert!(!page.contains("\nmillrace_"), "native names were not requested");
    broker.stop().unwrap();
}

#[test]
fn health_version_and_openmetrics_endpoints_respond() {
    let (broker, http) = start(&[]);
    let ask = |path: &str| http_get(http, path, "*/*").unwrap();
    assert_eq!(ask("/livez"), (200, "alive\n".to_owned()));
    assert_eq!(ask("/readyz"), (200, "ready\n".to_owned()));
    let (status, version) = ask("/version");
    assert!(status == 200 && version.starts_with("millrace-broker 0."), "{version}");
    let (status, page) = ask("/health");
    assert!(status == 404 && page.contains("/readyz"), "{status} {page}");
    let asked_by_prometheus =
        "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.1";
    let (_, page) = http_get(http, "/metrics", asked_by_prometheus).unwrap();
    assert!(page.ends_with("\n# EOF\n") && page.contains("# TYPE millrace_requests counter\n"), "{page}");
    broker.stop().unwrap();
}
