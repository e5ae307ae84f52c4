//! Connects the web console to this broker.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use millrace_api::dispatch::Dispatcher;
use millrace_client::ClientConfig;
use millrace_client::transport::{Connector, Stream, TcpConnector};
use millrace_config::BrokerConfig;
use millrace_config::listeners::Listener;
use millrace_console::{
    Authentication, Clip, Console, Counters, DataStream, DeliveryError, DeliveryStream, Host, Options, Privileges,
    Shard, UserClient, VideoStream,
};
use millrace_core::Broker;
use millrace_core::metrics::requests::api_slot;
use millrace_http::Holder;
use millrace_kinesis::ShardSummary;
use millrace_metadata::acl::{CLUSTER_NAME, Operation, ResourceKind};
use millrace_net::{Adopted, Conn, Server};
use millrace_security::sasl::Mechanism;
use millrace_security::tls::{NodeAuth, client_config};
use millrace_security::{Decision, Principal, Subject};
use millrace_video::{StreamSummary, Video};
use parking_lot::Mutex;
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::client::{ResolvesClientCert, Resumption};
use tokio_rustls::rustls::sign::CertifiedKey;

use crate::aws::quota_source;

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
    let is_anonymous = matches!(authentication, Authentication::Loopback);

    // Kafka clients cannot read video, so an open Kafka listener does not imply that video is public.
    let video = match video {
        None => Err("This broker serves no video, because aws.listeners is empty."),
        Some(_) if is_anonymous && config.aws.access_keys.is_some() && config.console.listener.is_none() => {
            Err("Video needs an access key. To play it here, add a SASL listener or set console.listener.name.")
        }
        Some(video) => Ok(video),
    };

    let options = Options {
        node_id: broker.node_id,
        path: config.console.path.clone(),
        read_only: config.console.read_only,
        hosts: advertised.chain(config.console.allowed_hosts.iter().cloned()).collect(),
        authentication,
    };

    let listener = listener.name.as_str().into();
    let host = LocalHost { broker: broker.clone(), server: server.clone(), video, listener, is_anonymous };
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
            .min_by_key(|listener| (listener.name == config.inter_broker_listener, wants_certificate(listener)))
            .or_else(|| config.listeners.iter().find(wants_certificate))
            .or(config.listeners.first()),
    }?;

    let authentication = match config.sasl.listeners.get(&listener.name) {
        // Only the operator may decide that a password is enough where Kafka clients also need a certificate.
        Some(_) if wants_certificate(&listener) && config.console.listener.is_none() => Authentication::Unavailable,
        Some(sasl) => {
            // The console authorizes streams by their topics, which would bypass the AWS actions of IAM policies.
            let is_iam =
                |mechanism: &Mechanism| *mechanism == Mechanism::OauthBearer && config.sasl.access_keys.is_some();
            let mechanisms = sasl.mechanisms.iter().copied().filter(|mechanism| !is_iam(mechanism)).collect();
            // The container image sets the flag even if every listener has TLS.
            let allow_without_tls = config.sasl.allow_without_tls && !listener.protocol.has_tls();
            Authentication::Sasl { mechanisms, allow_without_tls }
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
    /// Or the reason why the console has none.
    video: Result<Arc<Video>, &'static str>,
    listener: Arc<str>,
    /// Whether connections skip SASL.
    is_anonymous: bool,
}

impl LocalHost {
    /// This broker's advertised address on the console's listener.
    fn own(&self) -> millrace_client::Broker {
        let image = self.broker.image();
        let id = self.broker.node_id;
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
    fn client(&self, peer: SocketAddr) -> UserClient {
        let local = Arc::default();
        let config = ClientConfig {
            client_id: CLIENT_ID.to_owned(),
            request_timeout: REQUEST_TIMEOUT,
            delivery_timeout: DELIVERY_TIMEOUT,
            connector: Arc::new(UserConnector { host: self.clone(), peer, local: Arc::downgrade(&local) }),
            ..ClientConfig::new(self.own().address())
        };

        let principal =
            move || local.lock().iter().find(|conn| conn.is_authenticated()).map(|conn| conn.principal().clone());
        UserClient { config, principal: Box::new(principal) }
    }

    fn counters(&self) -> Counters {
        let (_, traffic) = self.broker.replicas.traffic();
        let times = self.broker.metrics.requests.sum(api_slot(PRODUCE), |phases| &phases.total, None);
        Counters {
            records_in: traffic.messages_in,
            bytes_in: traffic.bytes_in,
            bytes_out: traffic.bytes_out,
            produce_times: times.buckets,
        }
    }

    fn may_fence_producer(&self, user: &Principal, address: IpAddr, transactional_id: &str) -> bool {
        let subject = Subject { principal: user, host: address.to_canonical(), api: "Console" };
        self.broker.authorizer.would_allow(subject, Operation::Write, ResourceKind::TransactionalId, transactional_id)
    }

    fn privileges(&self, user: &Principal, address: IpAddr) -> Privileges {
        let authorizer = &self.broker.authorizer;
        let subject = Subject { principal: user, host: address.to_canonical(), api: "Console" };
        let on_cluster = |operation| authorizer.would_allow(subject, operation, ResourceKind::Cluster, CLUSTER_NAME);
        let ignores_acls = |decision: Decision<'_>| matches!(decision, Decision::SuperUser | Decision::Unguarded);

        Privileges {
            ignores_acls: authorizer.decide(
                subject,
                Operation::Alter,
                ResourceKind::Cluster,
                CLUSTER_NAME,
                ignores_acls,
            ),
            creates_topics: on_cluster(Operation::Create)
                || authorizer.allows_any(subject, Operation::Create, ResourceKind::Topic),
            deletes_all_topics: on_cluster(Operation::Delete),
        }
    }

    fn data_stream(&self, name: &str) -> Option<DataStream> {
        let stream = millrace_kinesis::StreamSummary::of(&self.broker.image(), name)?;
        Some(DataStream {
            created_ms: stream.created_ms,
            on_demand: stream.on_demand,
            open_shards: stream.open_shards.into_iter().map(shown_shard).collect(),
            closed_shards: stream.closed_shards,
        })
    }

    fn delivery_stream_names(&self) -> Vec<String> {
        millrace_firehose::StreamSummary::names(&self.broker.image())
    }

    fn delivery_stream(&self, name: &str) -> Option<DeliveryStream> {
        let millrace_firehose::StreamSummary { source, destination, topic, broker, offsets, error } =
            millrace_firehose::StreamSummary::of(&self.broker.image(), name)?;
        let error = error.map(|it| DeliveryError { code: it.code.to_string(), message: it.message, since: it.since });
        Some(DeliveryStream { source, destination, topic, broker, offsets, error })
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

    fn latest_clip<'a>(
        &'a self,
        stream: &'a str,
        seconds: u32,
        user: &'a Principal,
        holder: Holder,
    ) -> BoxFuture<'a, Result<Clip, String>> {
        Box::pin(async move {
            let video = self.video.clone()?;
            let pace = holder.pace.clone();
            let media = video.latest_clip(stream, seconds, holder).await.map_err(|error| error.message)?;
            let media = quota_source(&self.broker).throttle_media(user, pace, media).map_err(|error| error.message)?;
            Ok(media.map_err(|error| error.message).boxed())
        })
    }
}

fn shown_shard(shard: ShardSummary) -> Shard {
    let ShardSummary { name, id, parents, low, high, partition, first_offset } = shard;
    Shard { name, id, parents, low, high, partition, first_offset }
}

/// Opens unauthenticated connections to the console's listener. The client then authenticates as the user.
struct UserConnector {
    host: LocalHost,
    peer: SocketAddr,
    /// The connections to this broker, until the user has signed in.
    local: Weak<Mutex<Vec<Arc<Conn>>>>,
}

impl UserConnector {
    /// In process, so that it works even if the advertised address is not reachable from here, as in a container.
    async fn connect_locally(&self) -> Box<dyn Stream> {
        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let listener = self.host.listener.clone();
        let peer_addr = SocketAddr::new(self.peer.ip().to_canonical(), self.peer.port());
        let own = self.host.own();
        let local_ip = own.host.parse().unwrap_or(Ipv4Addr::LOCALHOST.into());
        let local_addr = SocketAddr::new(local_ip, own.port.try_into().unwrap_or_default());
        let conn = self
            .host
            .server
            .adopt(server, Adopted { listener, local_addr, peer_addr, tls: None, certificate: None })
            .await;
        if let Some(local) = self.local.upgrade() {
            local.lock().extend(conn);
        }
        Box::new(client)
    }

    /// Without SASL, a certificate would become the user's principal on a broker that requests one, so none is sent.
    async fn connect_remotely(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let stream = TcpConnector.connect(address).await?;
        let LocalHost { broker, listener, is_anonymous, .. } = &self.host;
        let config = broker.config.current();
        let (Some(tls), Some(settings)) = (broker.tls.get(listener), config.tls.get(&**listener)) else {
            return Ok(stream);
        };

        let mut tls =
            tls.context().client().cloned().map_or_else(|| client_config(settings), Ok).map_err(io::Error::other)?;
        if *is_anonymous {
            let tls = Arc::make_mut(&mut tls);
            tls.client_auth_cert_resolver = Arc::new(NoCertificate);
            tls.resumption = Resumption::disabled();
        }

        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        Ok(Box::new(millrace_client::tls::secure(&tls, host, stream).await.map_err(io::Error::other)?))
    }
}

#[derive(Debug)]
struct NoCertificate;

impl ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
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
