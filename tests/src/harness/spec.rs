//! The configuration of one broker process.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use super::{Dir, free_port};

/// Which broker to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    Millrace,
    Kafka,
}

impl Peer {
    /// `PEER=kafka` validates a test by running it against Apache Kafka.
    pub fn from_env() -> Peer {
        match std::env::var("PEER").as_deref() {
            Ok("kafka") => Peer::Kafka,
            _ => Peer::Millrace,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Peer::Millrace => "millrace",
            Peer::Kafka => "kafka",
        }
    }
}

/// Settings that have no effect in Millrace yet, so it would warn about them.
const KAFKA_ONLY: [(&str, &str); 4] = [
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];

/// Settings of one broker. Starting the same `Spec` again restarts the broker on the same data and port.
#[derive(Clone)]
pub struct Spec {
    pub peer: Peer,
    pub dir: Dir,
    /// The address that all listeners are bound to.
    pub host: IpAddr,
    pub port: u16,
    pub controller_port: u16,
    /// Kafka's names; a later entry replaces an earlier one.
    pub settings: Vec<(String, String)>,
    /// Initial SCRAM users, in the format of `--add-scram`.
    pub initial_users: Vec<String>,
    /// A command prefix such as `prlimit --as=…` or `taskset -c 0`. It must `exec` the command.
    pub wrapper: Vec<String>,
    pub env: Vec<(String, String)>,
    /// Substrings of the WARN and ERROR lines that a test expects.
    pub expected_log: Vec<String>,
    /// Overrides the latest build. For Kafka, it is a directory of jars.
    pub binary: Option<PathBuf>,
    /// JVM heap of the Kafka peer in MiB.
    pub heap_mib: u32,
}

impl Spec {
    /// A single node with unreplicated internal topics and no initial rebalance delay.
    pub fn new(peer: Peer) -> anyhow::Result<Spec> {
        let mut spec = Spec {
            peer,
            dir: Dir::temp()?,
            host: Ipv4Addr::LOCALHOST.into(),
            port: free_port()?,
            controller_port: free_port()?,
            settings: Vec::new(),
            initial_users: Vec::new(),
            wrapper: Vec::new(),
            env: Vec::new(),
            expected_log: Vec::new(),
            binary: None,
            heap_mib: 1024,
        };
        let mut settings = vec![
            ("node.id", "0"),
            ("offsets.topic.replication.factor", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
        ];
        match peer {
            Peer::Kafka => settings.extend(KAFKA_ONLY),
            // Concurrent brokers would collide on the default port.
            Peer::Millrace => settings.push(("http.listeners", "")),
        }
        for (key, value) in settings {
            spec = spec.set(key, value);
        }
        Ok(spec)
    }

    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Spec {
        self.settings.retain(|(k, _)| k != key);
        self.settings.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Adds an initial SCRAM user, such as `SCRAM-SHA-512=[name=alice,password=wonder]`.
    #[must_use]
    pub fn initial_user(mut self, user: &str) -> Spec {
        self.initial_users.push(user.to_owned());
        self
    }

    #[must_use]
    pub fn wrap<S: Into<String>>(mut self, words: impl IntoIterator<Item = S>) -> Spec {
        self.wrapper.extend(words.into_iter().map(Into::into));
        self
    }

    /// WARN and ERROR lines that contain `part` do not fail the test.
    #[must_use]
    pub fn expect_log(mut self, part: &str) -> Spec {
        self.expected_log.push(part.to_owned());
        self
    }

    #[must_use]
    pub fn at(mut self, dir: Dir, port: u16) -> Spec {
        self.dir = dir;
        self.port = port;
        self
    }

    /// The first directory of `log.dirs`.
    pub fn data_dir(&self) -> PathBuf {
        match self.setting("log.dirs") {
            Some(dirs) => PathBuf::from(dirs.split(',').next().unwrap_or(dirs)),
            None => self.dir.path().join("data"),
        }
    }

    pub fn setting(&self, key: &str) -> Option<&str> {
        self.settings.iter().find(|(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    pub fn addr(&self) -> String {
        self.socket().to_string()
    }

    /// Where clients connect.
    pub fn socket(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.port)
    }
}
