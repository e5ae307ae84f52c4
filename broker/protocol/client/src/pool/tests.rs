use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{IncarnationId, Record};
use millrace_wire::messages::HeartbeatRequest;
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;
use crate::config::ClientConfig;
use crate::mock::{Call, Cluster};
use crate::tests::next;

struct Fixture {
    pool: Pool,
    images: watch::Sender<Arc<Image>>,
    config: Arc<ClientConfig>,
    calls: UnboundedReceiver<Call>,
    opened: AtomicUsize,
}

impl Fixture {
    async fn new(pool: Pool) -> Fixture {
        let (cluster, _, calls) = Cluster::start().await;
        let config = Arc::new(ClientConfig { connector: Arc::new(cluster), ..ClientConfig::new("b1") });
        let fixture = Fixture { pool, images: Default::default(), config, calls, opened: AtomicUsize::new(0) };
        fixture.register(1, false);
        fixture
    }

    fn register(&self, epoch: i64, fenced: bool) {
        let mut image = Image::default();
        image.apply(&Record::RegisterBroker {
            registration: Box::new(BrokerRegistration {
                id: 1,
                incarnation: IncarnationId([1; 16]),
                endpoints: Vec::new(),
                rack: None,
                dirs: Vec::new(),
                features: Vec::new(),
            }),
            epoch,
            index: 0,
            fenced,
            in_controlled_shutdown: false,
            shutdown_at: 0,
        });
        self.images.send_replace(Arc::new(image));
    }

    async fn connect(&self) -> Result<Connection, CallError> {
        self.opened.fetch_add(1, Ordering::Relaxed);
        Connection::open("b1", &self.config).await.map_err(CallError::of_connect)
    }

    async fn lease(&self) -> Result<Lease, CallError> {
        self.pool.lease(1, self.images.subscribe(), &|| self.connect().boxed()).await
    }

    /// Returns how many connections have been opened.
    async fn use_once(&self) -> usize {
        self.lease().await.unwrap().run(async |_| ()).await.unwrap();
        self.opened.load(Ordering::Relaxed)
    }
}

async fn heartbeat(connection: Arc<Connection>) -> Result<(), CallError> {
    connection.send(&HeartbeatRequest::default()).await.map(drop).map_err(CallError::of_request)
}

#[tokio::test]
async fn a_connection_is_reused_until_it_fails_or_its_broker_restarts() {
    let mut fixture = Fixture::new(Pool::default()).await;
    assert_eq!([fixture.use_once().await, fixture.use_once().await], [1, 1]);

    fixture.register(2, false);
    assert_eq!(fixture.use_once().await, 2);

    let sent = tokio::spawn(fixture.lease().await.unwrap().run(heartbeat));
    drop(next(&mut fixture.calls).await);
    assert!(matches!(sent.await.unwrap(), Ok(Err(CallError::Indeterminate(_)))));
    assert_eq!(fixture.use_once().await, 3);

    fixture.pool.close_idle(1);
    assert_eq!(fixture.use_once().await, 4);
}

#[tokio::test]
async fn an_expired_connection_is_not_reused() {
    let fixture = Fixture::new(Pool { max_idle_time: Duration::ZERO, ..Pool::default() }).await;
    assert_eq!([fixture.use_once().await, fixture.use_once().await], [1, 2]);
}

#[tokio::test]
async fn fencing_leaves_only_a_sent_request_indeterminate() {
    let mut fixture = Fixture::new(Pool::default()).await;
    let sent = tokio::spawn(fixture.lease().await.unwrap().run(heartbeat));
    let _unanswered = next(&mut fixture.calls).await;

    fixture.register(1, true);
    assert!(matches!(sent.await.unwrap(), Err(CallError::Indeterminate(_))));
    assert!(matches!(fixture.lease().await, Err(CallError::Unavailable(_))));
}

#[tokio::test]
async fn a_request_beyond_the_limit_waits_for_an_earlier_one() {
    let fixture = Fixture::new(Pool { max_requests_per_broker: 1, ..Pool::default() }).await;
    let first = fixture.lease().await.unwrap();
    let mut second = std::pin::pin!(fixture.use_once());
    assert!(futures::poll!(&mut second).is_pending());

    first.run(async |_| ()).await.unwrap();
    assert_eq!(second.await, 1);
}
