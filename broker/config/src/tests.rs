use std::path::PathBuf;

use millrace_metadata::config::broker;
use millrace_metadata::{ConfigResource, Image, Record, ResourceKind};

use super::*;
use crate::dynamic::min_isr_warning;

fn settings(overrides: &[&str]) -> Settings {
    let overrides: Vec<String> = overrides.iter().map(|s| (*s).to_owned()).collect();
    Settings::load(None, std::iter::empty(), &overrides).unwrap()
}

fn live(overrides: &[&str]) -> Result<LiveConfig, ConfigError> {
    LiveConfig::new(settings(overrides))
}

fn error(overrides: &[&str]) -> String {
    live(overrides).unwrap_err().to_string()
}

#[test]
fn defaults_give_a_single_node_on_localhost() {
    let config = live(&[]).unwrap().current();
    assert_eq!(config.node_id, 1);
    assert_eq!(config.log_dirs, [PathBuf::from("./millrace-data")]);
    assert_eq!(config.metadata_dir, PathBuf::from("./millrace-data"));
    assert_eq!((config.listeners[0].host.as_str(), config.listeners[0].port), ("localhost", 9092));
    assert!(config.advertised.is_empty());
    assert_eq!(config.flush_policy, FlushPolicy::Sync);
    assert_eq!(config.topic_defaults, Default::default());
    assert!(!config.groups.offsets_replication_explicit);
}

/// The file that comes with Kafka 4.
const KAFKA_DEFAULT_FILE: &str = "
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

#[test]
fn kafkas_default_file_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.properties");
    std::fs::write(&path, KAFKA_DEFAULT_FILE).unwrap();
    let settings = Settings::load(Some(&path), std::iter::empty(), &[]).unwrap();
    let config = LiveConfig::new(settings).unwrap().current();
    assert_eq!(config.listeners.len(), 1);
    assert_eq!(config.listeners[0].host, "");
    assert_eq!(config.advertised.len(), 1);
    assert!(config.groups.offsets_replication_explicit);
}

/// Some defaults differ from Kafka's, but a file that spells out Kafka's must still be valid.
#[test]
fn each_setting_may_have_kafkas_default() {
    let known = broker::all().iter().filter(|def| !broker::dynamic_only(def.name));
    let written: Vec<String> =
        known.filter_map(|def| Some(format!("{}={}", def.name, def.kafka_default.or(def.default)?))).collect();
    assert!(written.len() > 300 && written.contains(&"broker.session.timeout.ms=9000".to_owned()));
    for line in &written {
        assert_eq!(live(&[line]).err(), None, "{line} alone");
    }
    let all: Vec<&str> = written.iter().map(String::as_str).collect();
    assert_eq!(live(&all).err(), None, "all together");
}

#[test]
fn defaults_derive_from_explicit_settings() {
    let config = live(&["broker.heartbeat.interval.ms=2000", "replica.fetch.wait.max.ms=6000"]).unwrap().current();
    assert_eq!((config.heartbeat_interval_ms, config.session_timeout_ms), (2000, 9000));
    assert_eq!((config.replication.fetch_wait_ms, config.replication.socket_timeout_ms), (6000, 12000));
    let text = print(&settings(&["broker.heartbeat.interval.ms=2000", "broker.id=5"]));
    for line in [
        "broker.session.timeout.ms=9000    # follows from broker.heartbeat.interval.ms\n",
        "node.id=5    # --override\n",
        "replica.socket.timeout.ms=5000    # default instead of Kafka's 30000\n",
    ] {
        assert!(text.contains(line), "{line}");
    }
}

#[test]
fn os_flush_policy_rejects_flush_intervals() {
    let os = "flush.policy=os";
    for own in ["log.flush.interval.messages=1", "log.flush.interval.ms=1000"] {
        assert!(live(&[own]).is_ok());
        let reason = error(&[os, own]);
        assert!(reason.contains(own) && reason.contains("remove log.flush.interval.m"), "{reason}");
    }
    assert!(live(&[os, "log.flush.interval.messages=9223372036854775807"]).is_ok());
    assert!(live(&[]).unwrap().check_topic("flush.messages", "1").is_ok());
    let os = live(&[os]).unwrap();
    assert!(os.check_topic("flush.messages", "1").unwrap_err().message.contains("flush.policy"));
    assert!(os.check_topic("flush.ms", "9223372036854775807").is_ok() && os.check_topic("retention.ms", "1").is_ok());
}

#[test]
fn per_listener_settings() {
    let limits = [
        "listener.name.plaintext.max.connections=5",
        "listener.name.other.max.connections=5",
        "listener.name.plaintext.num.partitions=5",
        "listener.name.plaintext.ssl.client.auth=none",
    ];
    let unused = ["listener.name.other.max.connections", "listener.name.plaintext.num.partitions"];
    assert_eq!(settings(&limits).without_effect(), unused);
    let network = live(&limits).unwrap().current().network.clone();
    let own = ListenerLimits { max_connections: Some(5), max_creation_rate: None };
    assert_eq!(network.listener_limits, [("PLAINTEXT".to_owned(), own)].into());
    assert!(print(&settings(&limits)).contains("num.partitions=5    # --override, without effect\n"));
}

#[test]
fn tls_settings_are_per_listener() {
    let base = [
        "listeners=PLAINTEXT://:1,SSL://:2,INNER://:3",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,INNER:SSL",
        "ssl.keystore.location=/a",
        "listener.name.inner.ssl.keystore.location=/b",
    ];
    let config = live(&base).unwrap().current();
    let files = |name: &str| config.tls[name].files().cloned().collect::<Vec<_>>();
    assert_eq!((files("SSL"), files("INNER")), (vec![PathBuf::from("/a")], vec![PathBuf::from("/b")]));
    assert_eq!((config.tls.len(), config.inter_broker_listener.as_str()), (2, "PLAINTEXT"));
    assert!(settings(&base).without_effect().is_empty());
    let inter = |set: &str| live(&[&base[..], &[set]].concat()).unwrap().current().inter_broker_listener.clone();
    assert_eq!(inter("security.inter.broker.protocol=SSL"), "SSL");
    assert_eq!(inter("inter.broker.listener.name=INNER"), "INNER");
}

#[test]
fn controller_listener_supports_tls() {
    let node = |protocol: &str, more: &[&str]| {
        let map = format!("listener.security.protocol.map=C:{protocol},PLAINTEXT:PLAINTEXT");
        let common = ["controller.listener.names=C", "ssl.keystore.location=/a", &map];
        settings(&[&common[..], &["listener.name.c.ssl.keystore.location=/c"], more].concat())
    };
    let combined = ["listeners=PLAINTEXT://:1,C://:2"];
    let broker = ["process.roles=broker", "listeners=PLAINTEXT://:1", "controller.quorum.voters=9@h:2"];
    for more in [&combined[..], &broker] {
        let secured = node("SSL", more);
        assert!(secured.without_effect().is_empty());
        let config = LiveConfig::new(secured).unwrap().current();
        assert_eq!(config.tls["C"].files().collect::<Vec<_>>(), [&PathBuf::from("/c")]);
        assert!(LiveConfig::new(node("PLAINTEXT", more)).unwrap().current().tls.is_empty());
        for sasl in ["SASL_SSL", "SASL_PLAINTEXT"] {
            let message = LiveConfig::new(node(sasl, more)).unwrap_err().to_string();
            assert!(message.contains("sasl.mechanism.controller.protocol"), "{message}");
        }
    }
}

#[test]
fn quorum_timeouts() {
    let of = |overrides: &[&str]| {
        let config = live(overrides).unwrap().current();
        (config.quorum_fetch_timeout_ms, config.registration_timeout_ms)
    };
    assert_eq!(of(&[]), (1600, None));
    let set = ["controller.quorum.fetch.timeout.ms=5000", "initial.broker.registration.timeout.ms=20000"];
    assert_eq!(of(&set), (5000, Some(20000)));
    let all = settings(&[set[0], set[1], "controller.quorum.election.timeout.ms=2000"]);
    assert_eq!(all.without_effect(), ["controller.quorum.election.timeout.ms"]);
    let wrong = Settings::load(None, std::iter::empty(), &["controller.quorum.fetch.timeout.ms=100".to_owned()]);
    assert!(wrong.unwrap_err().to_string().contains("controller.quorum.fetch.timeout.ms"));
}

#[test]
fn single_node_and_multi_node_quorums() {
    let base = ["controller.listener.names=C", "listeners=PLAINTEXT://:9092,C://:9093"];
    let with = |extra: &str| live(&[base[0], base[1], extra]);
    let reason = |extra: &str| with(extra).unwrap_err().to_string();
    assert!(with("controller.quorum.voters=1@localhost:9093").is_ok());
    assert!(reason("controller.quorum.voters=2@localhost:9093").contains("does not name this node"));
    assert!(reason("controller.quorum.voters=1@a:1,1@b:2").contains("twice"));
    assert!(reason("controller.quorum.voters=1:a:1").contains("id@host:port"));
    let three = with("controller.quorum.voters=1@a:9093,2@b:9093,3@[::1]:9093").unwrap().current();
    assert_eq!(three.quorum_voters[2].host, "::1");
    assert_eq!((three.controller_listeners[0].name.as_str(), three.controller_listeners[0].port), ("C", 9093));
    assert_eq!(with("controller.quorum.bootstrap.servers=a:1,b:2").unwrap().current().quorum_bootstrap.len(), 2);
    assert!(error(&["controller.quorum.bootstrap.servers=a:1,b:2"]).contains("controller.listener.names"));
}

#[test]
fn each_role_has_its_listeners() {
    let names = "controller.listener.names=C";
    assert!(error(&["process.roles=broker"]).contains("controller.quorum.bootstrap.servers"));
    let servers = "controller.quorum.bootstrap.servers=a:1";
    let broker = live(&["process.roles=broker", servers, names]).unwrap().current();
    assert_eq!(broker.roles, Roles { broker: true, controller: false });
    assert!(
        error(&["process.roles=broker", servers, names, "listeners=PLAINTEXT://:1,C://:2"])
            .contains("is not a controller")
    );
    assert!(error(&["process.roles=broker", "controller.quorum.voters=1@a:1"]).contains("no controller role"));
    let controller = live(&["process.roles=controller", names, "listeners=C://:9093"]).unwrap().current();
    assert!(controller.listeners.is_empty() && !controller.roles.broker);
    assert!(error(&["process.roles=controller", names, "listeners=C://:2,PLAINTEXT://:1"]).contains("no clients"));
}

#[test]
fn errors_name_conflicting_settings() {
    assert!(error(&["node.id=1", "broker.id=2"]).contains("contradict"));
    assert!(error(&["log.retention.hours=0"]).contains("log.retention.hours=0"));
    assert!(error(&["group.min.session.timeout.ms=10", "group.max.session.timeout.ms=5"]).contains("=10"));
    assert!(error(&["listeners=SASL_SSL://:9093"]).contains("GSSAPI is not available"));
    assert!(error(&["security.inter.broker.protocol=SSL"]).contains("no broker listener uses that protocol"));
    assert!(error(&["listeners=FOO://:9093"]).contains("listener.security.protocol.map"));
    assert!(error(&["advertised.listeners=PLAINTEXT://0.0.0.0:9092"]).contains("cannot be reached"));
    let unnamed = ["listeners=PLAINTEXT://:9092", "advertised.listeners=PLAINTEXT://:9092"].map(str::to_owned);
    assert!(
        LiveConfig::new(Settings::load(None, std::iter::empty(), &unnamed).unwrap())
            .unwrap()
            .current()
            .advertised
            .is_empty()
    );
    assert!(error(&["advertised.listeners=SSL://h:9092"]).contains("no listener SSL"));
    assert!(error(&["inter.broker.listener.name=FOO"]).contains("FOO"));
    assert!(error(&["broker.heartbeat.interval.ms=5000", "broker.session.timeout.ms=9000"]).contains("half"));
    assert!(error(&["max.connections.per.ip.overrides=nonsense"]).contains("10.0.0.1:5"));
    assert!(error(&["http.listeners=8080"]).contains("host:port"));
    assert_eq!(live(&["broker.id=5"]).unwrap().current().node_id, 5);
}

fn image(values: &[(&str, &str, &str)]) -> Image {
    let mut image = Image::default();
    for (broker, key, value) in values {
        let resource = ConfigResource::new(ResourceKind::Broker, *broker);
        image.apply(&Record::config(resource, *key, Some((*value).to_owned())));
    }
    image
}

#[test]
fn dynamic_values_override_static_ones_and_notify() {
    let live = live(&["log.retention.ms=1000", "message.max.bytes=5000"]).unwrap();
    let mut changes = live.subscribe();
    assert!(!live.update(&Image::default()));
    let image =
        image(&[("", "log.retention.ms", "2000"), ("1", "log.retention.ms", "3000"), ("", "num.partitions", "9")]);
    assert!(live.update(&image));
    assert!(changes.has_changed().unwrap());
    assert_eq!(changes.borrow_and_update().topic_defaults.0.retention_ms, 3000);
    assert_eq!(live.topic_config(&image, "t").max_message_bytes, 5000);
    assert_eq!(live.current().topics.num_partitions, 1, "not dynamic");
    assert_eq!(live.broker_value("log.retention.ms").as_deref(), Some("3000"));
    assert_eq!(live.cluster_value("log.retention.ms").as_deref(), Some("2000"));
    assert!(!live.update(&image), "the same image again");
    assert!(live.update(&Image::default()));
    assert_eq!(live.current().topic_defaults.0.retention_ms, 1000);
}

#[test]
fn cluster_min_isr_overrides_the_static_value() {
    let live = live(&["min.insync.replicas=1"]).unwrap();
    let committed = image(&[("", "min.insync.replicas", "2")]);
    live.update(&committed);
    assert_eq!(live.topic_config(&committed, "t").min_insync_replicas, 2);
    let warning = min_isr_warning(live.settings(), committed.cluster_config().unwrap()).unwrap();
    assert!(warning.contains("min.insync.replicas=1 (--override) has no effect, the cluster's is 2"), "{warning}");
    let same = image(&[("", "min.insync.replicas", "1")]);
    assert_eq!(min_isr_warning(live.settings(), same.cluster_config().unwrap()), None);
}

#[test]
fn printed_settings_hide_secrets_and_show_sources() {
    let internal = "producer.id.expiration.check.interval.ms=5";
    assert!(!print(&settings(&[])).contains("producer.id.expiration.check.interval.ms"));
    let text =
        print(&settings(&["ssl.keystore.password=hunter2", "num.partitions=4", "zookeeper.connect=zk", internal]));
    assert!(text.contains(&format!("{internal}    # --override\n")));
    assert!(!text.contains("hunter2"));
    assert!(text.contains("num.partitions=4    # --override\n"));
    assert!(text.contains("default.replication.factor=1    # default\n"));
    assert!(text.contains("ssl.keystore.password=[hidden]    # --override\n"));
    assert!(text.contains("zookeeper.connect=[hidden]    # --override, without effect\n"));
}

#[test]
fn the_encryption_of_a_bucket_is_validated() {
    const ON: &str = "remote.log.storage.system.enable=true";
    const S3: &str = "rsm.config.url=s3://b";
    const KMS: &str = "rsm.config.s3.sse.type=aws:kms";
    const KEY: &str = "rsm.config.s3.sse.kms.key.id=alias/k";

    assert_eq!(live(&[ON, S3]).unwrap().s3_options(), S3Options::default());
    assert!(live(&[ON, S3, KMS, KEY]).is_ok());
    assert!(error(&[ON, S3, KEY]).contains("needs rsm.config.s3.sse.type"));
    assert!(error(&[ON, S3, KEY, "rsm.config.s3.sse.type=AES256"]).contains("needs rsm.config.s3.sse.type"));
    assert!(error(&[ON, S3, KMS, "rsm.config.s3.sse.kms.key.id=my key"]).contains("without spaces"));
    assert!(error(&[ON, KMS, "rsm.config.url=file:///b"]).contains("cannot encrypt a directory"));

    let unknown = Settings::load(None, std::iter::empty(), &["rsm.config.s3.sse.type=kms".to_owned()]);
    assert!(unknown.unwrap_err().to_string().contains("aws:kms:dsse"));
}
