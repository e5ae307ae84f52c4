//! The cost of TLS and SASL. Both brokers use the same listeners and certificate.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustls::ClientConfig;
use rustls::client::Resumption;

use super::certificate::Certificate;
use super::endpoint::Endpoint;
use super::load::PARTITIONS;
use super::scenarios::{Bench, Row, TOPIC, WARM_UP_GB};
use super::{Meter, Options, Variant};
use crate::harness::{Broker, Spec, free_port};
use crate::raw::Conn;

/// Row names for the command line.
pub const ROWS: [Row; 2] = [("tls", Bench::tls), ("logins", Bench::logins)];

const MECHANISM: &str = "SCRAM-SHA-512";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const USER: (&str, &str) = ("alice", "wonder");

/// A broker with an SSL and a SASL_SSL listener.
struct Secured {
    spec: Spec,
    tls: Endpoint,
    logins: Endpoint,
    certificate: Certificate,
}

impl Secured {
    fn new(options: &Options, variant: Variant) -> anyhow::Result<Secured> {
        let (spec, tls, logins) = (options.spec(variant)?, free_port()?, free_port()?);
        let certificate = Certificate::new(spec.dir.path())?;
        let (open, controller) = (spec.addr(), format!("127.0.0.1:{}", spec.controller_port));
        let secure = format!("SSL://127.0.0.1:{tls},SASL_SSL://127.0.0.1:{logins}");
        let map = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT";
        let spec = certificate
            .configure(spec)
            .initial_user(&format!("{MECHANISM}=[name={},password={}]", USER.0, USER.1))
            .set("listeners", &format!("PLAINTEXT://{open},{secure},CONTROLLER://{controller}"))
            .set("listener.security.protocol.map", map)
            .set("controller.listener.names", "CONTROLLER")
            .set("controller.quorum.voters", &format!("0@{controller}"))
            .set("sasl.enabled.mechanisms", MECHANISM)
            .set("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config", &format!("{SCRAM} required;"));
        Ok(Secured { spec, tls: tls.into(), logins: logins.into(), certificate })
    }
}

impl Bench {
    /// 128 KiB batches over TLS 1.3: produce, and read warm.
    fn tls(&mut self, variant: Variant) -> anyhow::Result<()> {
        const BATCH: usize = 128 << 10;
        let Secured { spec, tls, certificate, .. } = Secured::new(&self.options, variant)?;
        let tls = tls.secured(&certificate.client(Resumption::default())?);
        let broker = Broker::start(&spec)?;
        Conn::open(broker.port())?.create_and_wait(TOPIC, PARTITIONS, variant.topic_configs())?;
        self.produce(&tls, BATCH, WARM_UP_GB)?;
        // Warm up the fetch path too.
        self.read_all(&tls)?;
        let meter = Meter::start(&broker)?;
        let done = self.produce(&tls, BATCH, 2.0)?;
        let used = meter.stop()?;
        self.flag_noise("produce over TLS", variant, &used);
        self.produced("produce 128 KiB over TLS 1.3", variant, &done, &used);
        self.consume("consume warm over TLS 1.3", (&broker, &tls), variant)?;
        broker.stop().map(drop)
    }

    /// Clients connect over TLS, authenticate and disconnect.
    fn logins(&mut self, variant: Variant) -> anyhow::Result<()> {
        let Secured { spec, logins, certificate, .. } = Secured::new(&self.options, variant)?;
        let broker = Broker::start(&spec)?;
        // New clients do a full handshake. The others resume with a session ticket, as long-running Java clients do.
        let kinds = [("new", Resumption::disabled()), ("resumed TLS session", Resumption::default())];
        for (kind, resumption) in kinds {
            let config = certificate.client(resumption)?;
            let count = ((3_000.0 * self.options.scale) as usize).max(1);
            authenticate_repeatedly(&logins, &config, count)?;
            let meter = Meter::start(&broker)?;
            let (done, resumed) = authenticate_repeatedly(&logins, &config, count)?;
            let used = meter.stop()?;
            self.flag_noise(&format!("log-ins, {kind}"), variant, &used);
            let row = format!("TLS 1.3 and {MECHANISM} log-ins, {kind}");
            self.add(&format!("{row}, per broker CPU s"), variant, done as f64 / used.cpu);
            self.add(&format!("{row}, per s"), variant, done as f64 / used.wall);
            self.add(&format!("{row}, % of them resumed"), variant, resumed as f64 / done as f64 * 100.0);
        }
        broker.stop().map(drop)
    }
}

/// Connects and authenticates at least `count` times. Returns the number of connections and of resumed TLS sessions.
fn authenticate_repeatedly(
    endpoint: &Endpoint,
    config: &Arc<ClientConfig>,
    count: usize,
) -> anyhow::Result<(usize, usize)> {
    const CLIENTS: usize = 4;
    let endpoint = &endpoint.clone().secured(config);
    let (each, resumed) = (count.div_ceil(CLIENTS), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let client = || {
            (0..each).try_for_each(|_| {
                let mut conn = endpoint.open()?;
                conn.log_in_by(MECHANISM, USER.0, USER.1)?;
                anyhow::ensure!(conn.broker_count()? == 1, "Metadata does not list the broker");
                resumed.fetch_add(usize::from(conn.is_resumed()), Ordering::Relaxed);
                anyhow::Ok(())
            })
        };
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
        clients.into_iter().try_for_each(|c| c.join().unwrap_or_else(|_| anyhow::bail!("a client panicked")))
    })?;
    Ok((each * CLIENTS, resumed.into_inner()))
}
