//! Connects the web console to this broker.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use millrace_api::dispatch::Dispatcher;
use millrace_client::ClientConfig;
use millrace_client::transport::{Connector, Stream, TcpConnector};
use millrace_config::BrokerConfig;
use millrace_config::listeners::Listener;
use millrace_console::{Authentication, Clip, Console, Counters, Host, Options, VideoStream};
use millrace_core::Broker;
use millrace_core::metrics::requests::api_slot;
use millrace_metadata::Image;
use millrace_net::{Adopted, Server};
use millrace_security::sasl::Mechanism;
use millrace_security::tls::{NodeAuth, client_config};
use millrace_video::{StreamSummary, Video};

const CLIENT_ID: &str = "millrace-console";
/// Shorter than a client's usual timeouts, because a person waits for the page.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// The most that a connection to this broker buffers in each direction.
const BUFFER_BYTES: usize = 256 << 10;
const PRODUCE: i16 = 0;

/// `None` if the console is off.
pub fn open(broker: &Arc<Broker>, server: &Arc<Server<Dispatcher>>, video: Option<Arc<Video>>) -> Option<Arc<Console>> {
    let config = broker.config.current();
    let (listener, authentication) = choose_listener(broker, &config).filter(|_| config.console.enabled)?;
    let image = broker.image();
    let advertised = image.broker(broker.node_id).into_iter().flat_map(|own| own.endpoints.iter());
    let advertised = advertised.map(|endpoint| endpoint.host.to_ascii_lowercase());
    let options = Options {
        node_id: broker.node_id,
        path: config.console.path.clone(),
        read_only: config.console.read_only,
        hosts: advertised.chain(config.console.allowed_hosts.iter().cloned()).collect(),
        authentication,
    };
    let host =
        LocalHost { broker: broker.clone(), server: server.clone(), video, listener: listener.name.as_str().into() };
    Some(Console::new(options, Box::new(host)))
}

/// By default the console is open only if no listener authenticates its clients.
fn choose_listener<'a>(broker: &Broker, config: &'a BrokerConfig) -> Option<(&'a Listener, Authentication)> {
    let wants_certificate = |listener: &&Listener| {
        broker.tls.get(&listener.name).is_some_and(|tls| tls.context().node_auth() != NodeAuth::NotRequested)
    };
    let with_sasl = || config.listeners.iter().filter(|listener| listener.protocol.has_sasl());
    let listener = match &config.console.listener {
        Some(name) => config.listeners.iter().find(|listener| listener.name == *name),
        None => with_sasl()
            .min_by_key(|listener| listener.name == config.inter_broker_listener)
            .or_else(|| config.listeners.iter().find(wants_certificate))
            .or(config.listeners.first()),
    }?;
    let authentication = match config.sasl.listeners.get(&listener.name) {
        Some(sasl) => {
            // The console authorizes streams by their topics, which would bypass the AWS actions of IAM policies.
            let is_iam =
                |mechanism: &Mechanism| *mechanism == Mechanism::OauthBearer && config.sasl.access_keys.is_some();
            let mechanisms = sasl.mechanisms.iter().copied().filter(|mechanism| !is_iam(mechanism)).collect();
            Authentication::Sasl { mechanisms, allow_without_tls: config.sasl.allow_without_tls }
        }
        None if listener.protocol.has_sasl() || wants_certificate(&listener) => Authentication::Unavailable,
        None => Authentication::Loopback,
    };
    Some((listener, authentication))
}

#[derive(Clone)]
struct LocalHost {
    broker: Arc<Broker>,
    server: Arc<Server<Dispatcher>>,
    /// `None` without `aws.listeners`.
    video: Option<Arc<Video>>,
    listener: Arc<str>,
}

impl LocalHost {
    /// This broker's advertised address on the console's listener.
    fn own(&self) -> millrace_client::Broker {
        let (image, id) = (self.broker.image(), self.broker.node_id);
        let endpoint = image.broker(id).and_then(|own| own.endpoint(&self.listener));
        let (host, port) = endpoint.map(|at| (at.host.clone(), at.port.into())).unwrap_or_default();
        millrace_client::Broker { id, host, port }
    }

    /// A single broker reports the address that it was reached at, which may differ from the advertised one.
    fn is_own(&self, address: &str) -> bool {
        self.broker.image().brokers().nth(1).is_none() || address == self.own().address()
    }
}

impl Host for LocalHost {
    fn client_config(&self, peer: SocketAddr) -> ClientConfig {
        ClientConfig {
            client_id: CLIENT_ID.to_owned(),
            request_timeout: REQUEST_TIMEOUT,
            delivery_timeout: DELIVERY_TIMEOUT,
            connector: Arc::new(UserConnector { host: self.clone(), peer }),
            ..ClientConfig::new(self.own().address())
        }
    }

    fn image(&self) -> Arc<Image> {
        self.broker.image()
    }

    fn counters(&self) -> Counters {
        let (_, traffic) = self.broker.replicas.traffic();
        let times = self.broker.metrics.requests.sum(api_slot(PRODUCE), |phases| &phases.total, None);
        Counters { bytes_in: traffic.bytes_in, bytes_out: traffic.bytes_out, produce_times: times.buckets }
    }

    fn video_streams(&self) -> Vec<VideoStream> {
        let shown = |StreamSummary { name, device_name, created_ms, retention_hours, .. }| VideoStream {
            name,
            device_name,
            created_ms,
            retention_hours,
        };
        self.video.iter().flat_map(|video| video.streams()).map(shown).collect()
    }

    fn latest_clip<'a>(&'a self, stream: &'a str, seconds: u32) -> BoxFuture<'a, Result<Clip, String>> {
        Box::pin(async move {
            let video = self.video.as_ref().ok_or("This broker serves no video, because aws.listeners is empty.")?;
            let media = video.latest_clip(stream, seconds).await.map_err(|error| error.message)?;
            Ok(media.map_err(|error| error.message).boxed())
        })
    }
}

/// Opens unauthenticated connections to the console's listener. The client then authenticates as the user.
struct UserConnector {
    host: LocalHost,
    peer: SocketAddr,
}

impl UserConnector {
    /// In process, so that it works even if the advertised address is not reachable from here, as in a container.
    async fn connect_locally(&self) -> Box<dyn Stream> {
        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let (listener, peer_addr) =
            (self.host.listener.clone(), SocketAddr::new(self.peer.ip().to_canonical(), self.peer.port()));
        let own = self.host.own();
        let local_ip = own.host.parse().unwrap_or(Ipv4Addr::LOCALHOST.into());
        let local_addr = SocketAddr::new(local_ip, own.port.try_into().unwrap_or_default());
        self.host.server.adopt(server, Adopted { listener, local_addr, peer_addr, tls: None, certificate: None }).await;
        Box::new(client)
    }

    /// The listener uses SASL or requests no certificate, so the broker's own never becomes the user's principal.
    async fn connect_remotely(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let stream = TcpConnector.connect(address).await?;
        let LocalHost { broker, listener, .. } = &self.host;
        let config = broker.config.current();
        let (Some(tls), Some(settings)) = (broker.tls.get(listener), config.tls.get(&**listener)) else {
            return Ok(stream);
        };
        let tls =
            tls.context().client().cloned().map_or_else(|| client_config(settings), Ok).map_err(io::Error::other)?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        Ok(Box::new(millrace_client::tls::secure(&tls, host, stream).await.map_err(io::Error::other)?))
    }
}

impl Connector for UserConnector {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            if self.host.is_own(address) {
                Ok(self.connect_locally().await)
            } else {
                self.connect_remotely(address).await
            }
        })
    }
}
