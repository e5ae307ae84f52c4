//! TLS clients: librdkafka through kcat, and Kafka's Java tools.

use std::io::Write;
use std::process::{Child, Command, Stdio};

use millrace_tests::harness::{kafka_tool, require};

/// A client's TLS and SASL settings.
#[derive(Clone, Copy)]
pub struct Client<'a> {
    pub port: u16,
    pub ca_file: &'a str,
    /// File with certificate and key.
    pub certificate: Option<&'a str>,
    /// The SASL mechanism, user and password.
    pub user: Option<(&'a str, &'a str, &'a str)>,
}

impl Client<'_> {
    fn kcat(&self, args: &[&str]) -> Command {
        let mut command = require::command("kcat");
        // Cargo's library path points to the tests' librdkafka, which lacks TLS.
        command.env_remove("LD_LIBRARY_PATH");
        command.args(["-b", &format!("localhost:{}", self.port)]);
        match self.user {
            None => command.args(["-X", "security.protocol=ssl"]),
            Some((mechanism, name, password)) => command
                .args(["-X", "security.protocol=sasl_ssl", "-X", &format!("sasl.mechanism={mechanism}")])
                .args(["-X", &format!("sasl.username={name}"), "-X", &format!("sasl.password={password}")]),
        };
        command.args(["-X", &format!("ssl.ca.location={}", self.ca_file), "-m", "20"]);
        if let Some(file) = self.certificate {
            command.args([
                "-X",
                &format!("ssl.certificate.location={file}"),
                "-X",
                &format!("ssl.key.location={file}"),
            ]);
        }
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Produces a record. `Err` holds the client's stderr.
    pub fn write(&self, topic: &str, text: &str) -> Result<(), String> {
        let limit = ["-X", "message.timeout.ms=60000", "-P", "-t", topic];
        let mut child = self.kcat(&limit).spawn().unwrap();
        // A client that fails at once does not read its input.
        let _ = child.stdin.take().unwrap().write_all(text.as_bytes());
        let out = child.wait_with_output().unwrap();
        if out.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&out.stderr).into_owned()) }
    }

    /// Starts a client that produces each line of its stdin.
    pub fn writer(&self, topic: &str) -> Child {
        self.kcat(&["-P", "-t", topic]).spawn().unwrap()
    }

    /// The client's metadata listing.
    pub fn brokers(&self) -> String {
        String::from_utf8_lossy(&self.kcat(&["-L"]).output().unwrap().stdout).into_owned()
    }

    /// All records of a topic.
    pub fn read(&self, topic: &str) -> String {
        self.consume(&["-t", topic, "-e"])
    }

    /// Waits for the first `records` records of a topic.
    pub fn read_first(&self, topic: &str, records: usize) -> String {
        self.consume(&["-t", topic, "-c", &records.to_string()])
    }

    fn consume(&self, what: &[&str]) -> String {
        let out = self.kcat(&[&["-C", "-q"], what].concat()).output().unwrap();
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        String::from_utf8_lossy(&out.stdout).into_owned()
    }

    /// Settings of a Java client.
    pub fn java(&self) -> Vec<String> {
        let mut settings = vec![
            format!("bootstrap.servers=localhost:{}", self.port),
            "ssl.truststore.type=PEM".to_owned(),
            format!("ssl.truststore.location={}", self.ca_file),
        ];
        match self.user {
            None => settings.push("security.protocol=SSL".to_owned()),
            Some((mechanism, name, password)) => {
                let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
                settings.extend([
                    "security.protocol=SASL_SSL".to_owned(),
                    format!("sasl.mechanism={mechanism}"),
                    format!("sasl.jaas.config=org.apache.kafka.common.security.{module}LoginModule required username=\"{name}\" password=\"{password}\";"),
                ]);
            }
        }
        if let Some(file) = self.certificate {
            settings.extend(["ssl.keystore.type=PEM".to_owned(), format!("ssl.keystore.location={file}")]);
        }
        settings
    }

    /// Produces `records` records of 1000 bytes with the Java client.
    pub fn write_with_java(&self, topic: &str, records: usize) -> anyhow::Result<String> {
        let config = tempfile::NamedTempFile::new()?;
        std::fs::write(&config, self.java().join("\n"))?;
        let (records, config) = (records.to_string(), config.path().display().to_string());
        let what = ["--topic", topic, "--num-records", &records, "--record-size", "1000", "--throughput", "-1"];
        let args = [&what[..], &["--command-config", &config]].concat();
        kafka_tool(&[], "org.apache.kafka.tools.ProducerPerformance", &args)
    }
}
