//! Copies of one cluster that compete for the bucket.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use millrace_metadata::tiering::{
    BucketClaim, BucketLease, Damage, Generation, Location, ObjectId, RemoteHead, TieringCommand,
};
use millrace_metadata::{ApiError, DirId, ErrorCode, Image, PartitionImage, Record, TopicId};
use millrace_tiering::bucket::{Bucket, MemoryBucket, RequestError};
use millrace_tiering::format::lease::dispute_name;
use millrace_tiering::format::{Page, object_name};
use millrace_tiering::ownership::Ownership;
use millrace_tiering::snapshots::{self, Snapshot};
use millrace_tiering::{Activity, Host, Objects, PageCache, Settings, Status, TieringError, lease, sweep};
use parking_lot::Mutex;
use proptest::prelude::*;

/// Lets other work run before each request.
#[derive(Default)]
struct Server {
    stored: Arc<MemoryBucket>,
    ignores_conditions: bool,
    /// A folder, and the error of each read in it.
    read_error: Mutex<Option<(&'static str, RequestError)>>,
}

async fn pause() {
    let mut has_paused = false;
    std::future::poll_fn(|cx| {
        cx.waker().wake_by_ref();
        if std::mem::replace(&mut has_paused, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

fn finish<T>(work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    std::iter::repeat_with(|| work.as_mut().now_or_never()).flatten().next().unwrap()
}

impl Bucket for Server {
    fn put_object<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), RequestError>> {
        pause().then(|()| self.stored.put_object(name, parts)).boxed()
    }

    fn create_object<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, RequestError>> {
        if self.ignores_conditions {
            return self.put_object(name, vec![bytes]).map(|_| Ok(true)).boxed();
        }
        pause().then(|()| self.stored.create_object(name, bytes)).boxed()
    }

    fn get_object<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RequestError>> {
        if let Some((_, error)) = self.read_error.lock().clone().filter(|(folder, _)| name.starts_with(folder)) {
            return pause().map(|()| Err(error)).boxed();
        }
        pause().then(|()| self.stored.get_object(name, range)).boxed()
    }

    fn list_objects<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, RequestError>> {
        pause().map(|()| self.stored.list_objects(folder)).flatten_stream().boxed()
    }

    fn delete_objects(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), RequestError>> {
        pause().then(|()| self.stored.delete_objects(names)).boxed()
    }
}

/// One broker and its controller.
#[derive(Clone)]
struct History {
    /// Also makes its tokens unique.
    broker_epoch: i64,
    image: RefCell<Image>,
    has_controller: Cell<bool>,
    objects: Objects,
}

impl Host for History {
    fn node_id(&self) -> i32 {
        1
    }

    fn broker_epoch(&self) -> i64 {
        self.broker_epoch
    }

    fn image(&self) -> Arc<Image> {
        Arc::new(self.image.borrow().clone())
    }

    fn objects(&self) -> &Objects {
        &self.objects
    }

    fn settings(&self) -> Settings {
        Settings::new(0)
    }

    fn now_ms(&self) -> i64 {
        0
    }

    fn has_leases(&self) -> bool {
        true
    }

    async fn submit(&self, command: TieringCommand) -> Result<(), TieringError> {
        if !self.has_controller.get() {
            return Err(ApiError::new(ErrorCode::RequestTimedOut, "no controller").into());
        }

        let newest_token = self.image().tiering().newest_token();
        let sequence = self.image().tiering().lease().map_or(1, |lease| lease.sequence + 1);
        let token = self.broker_epoch.unsigned_abs() << 32 | sequence;
        let lease = BucketLease { sequence, token, holder: 1, last_broker_epoch: self.broker_epoch };

        self.image.borrow_mut().apply(&match command {
            TieringCommand::Begin => return Ok(()),
            TieringCommand::Renew { .. } => Record::BucketLease(Box::new(lease)),
            TieringCommand::Release { token } if Some(token) != newest_token => return Ok(()),
            TieringCommand::Release { .. } => {
                Record::BucketClaim(Box::new(BucketClaim { is_rolled_back: true, ..CLAIM }))
            }
            TieringCommand::SetDamage { updates } => {
                Record::BucketDamage { topic: updates[0].topic, index: 0, damage: updates[0].damage }
            }
            other => panic!("{other:?}"),
        });
        Ok(())
    }
}

const NEW_CLAIM: BucketClaim =
    BucketClaim { generation: Generation { incarnation: 0, number: 0 }, token: 7, opened_ms: 0, is_rolled_back: false };
const CLAIM: BucketClaim = BucketClaim { generation: Generation { incarnation: 0, number: 1 }, ..NEW_CLAIM };

fn establish(server: &Server, claim: BucketClaim) -> Result<(), TieringError> {
    finish(millrace_tiering::claim::advance(server, "id", claim, &Settings::new(0), 0)).map(drop)
}

fn original() -> History {
    original_on(Arc::default())
}

fn original_on(server: Arc<Server>) -> History {
    establish(&server, NEW_CLAIM).unwrap();

    let mut image = Image::default();
    image.apply(&Record::BucketClaim(Box::new(CLAIM)));
    History {
        broker_epoch: 1,
        image: image.into(),
        has_controller: true.into(),
        objects: Objects { bucket: server, pages: PageCache::new(0) },
    }
}

/// Returns how many renewals succeeded.
async fn renew(history: &History, attempts: usize) -> usize {
    let mut renewed = 0;
    for _ in 0..attempts {
        renewed += usize::from(lease::renew(history, CLAIM).await.is_ok());
        lease::expire(&*history.objects.bucket).await.unwrap();
    }
    renewed
}

fn may_evict(history: &History) -> bool {
    let mut ownership = Ownership::default();
    drop(finish(ownership.check(history, &Status::default())));
    ownership.allows_eviction()
}

proptest! {
    #[test]
    fn exactly_one_copy_renews_the_lease(
        steps_before_copy in 0..25,
        turns in prop::collection::vec((0..2_usize, prop_oneof![5 => 1..4, 1 => Just(200)]), 0..12),
    ) {
        let original = original();
        let mut interrupted = Box::pin(renew(&original, 30));
        for _ in 0..steps_before_copy {
            prop_assert!(interrupted.as_mut().now_or_never().is_none());
        }

        let copies = [2, 3].map(|broker_epoch| History { broker_epoch, ..original.clone() });
        prop_assert!(!may_evict(&copies[0]));
        let tasks = copies.each_ref().map(|copy| renew(copy, 30).boxed_local().shared());
        for (copy, steps) in turns {
            for _ in 0..steps {
                tasks[copy].clone().now_or_never();
            }
        }

        let renewed = tasks.map(finish);
        prop_assert!(renewed == [30, 0] || renewed == [0, 30], "{renewed:?}");
        prop_assert_eq!(copies.each_ref().map(may_evict), renewed.map(|count| count > 0));
    }
}

#[test]
fn a_server_that_ignores_conditions_is_refused_and_keeps_its_claim() {
    let server = Server { ignores_conditions: true, ..Server::default() };
    assert!(matches!(establish(&server, NEW_CLAIM), Err(TieringError::IgnoresConditions)));

    let objects = server.stored.objects.lock().clone();
    assert!(matches!(establish(&server, BucketClaim { token: 8, ..NEW_CLAIM }), Err(TieringError::Foreign(_))));
    assert_eq!(*server.stored.objects.lock(), objects);
}

#[test]
fn a_bucket_that_has_moved_to_such_a_server_gets_uploads_but_no_sweep() {
    let first = Arc::<Server>::default();
    let mut owner = original_on(first.clone());
    finish(sweep::audit_and_run(&owner, CLAIM)).unwrap();

    owner.objects.bucket =
        Arc::new(Server { stored: first.stored.clone(), ignores_conditions: true, ..Server::default() });
    assert!(matches!(finish(sweep::audit_and_run(&owner, CLAIM)), Err(TieringError::IgnoresConditions)));
    assert_eq!(finish(renew(&owner, 1)), 1);
    assert!(may_evict(&owner));
}

#[test]
fn a_new_cluster_does_not_claim_a_bucket_whose_claims_are_lost() {
    let server = Server::default();
    finish(server.put_object("snapshots/00000000-0000000000000001-2", Vec::new())).unwrap();
    assert!(matches!(establish(&server, NEW_CLAIM), Err(TieringError::Unclaimed)));
}

#[test]
fn a_broker_does_not_use_an_older_copy_of_the_bucket() {
    let owner = original();
    let copy = original();
    assert_eq!((finish(renew(&copy, 3)), finish(renew(&owner, 5))), (3, 5));

    let misconfigured = History { objects: copy.objects, ..owner };
    assert!(matches!(
        finish(Ownership::default().check(&misconfigured, &Status::default())),
        Err(TieringError::BucketBehind)
    ));
}

#[test]
fn a_broker_that_starts_on_a_copy_of_the_bucket_never_evicts() {
    let owner = original();
    let copy = original();
    assert_eq!((finish(renew(&copy, 3)), finish(renew(&owner, 4))), (3, 4));

    assert!(may_evict(&owner));
    assert!(!may_evict(&History { objects: copy.objects, ..owner }));
}

fn confirmed() -> (History, Ownership) {
    let owner = original();
    let mut ownership = Ownership::default();
    finish(renew(&owner, 1));
    finish(ownership.check(&owner, &Status::default())).unwrap();

    assert!(ownership.allows_eviction());
    (owner, ownership)
}

/// Commits ten records of a new topic, whose root is in an object of its own. Stores `content` as that object.
fn upload(history: &History, number: u8, content: Option<Bytes>) -> (TopicId, i32) {
    let object = ObjectId { counter: number.into(), ..ObjectId::default() };
    let root = Location {
        object,
        offset: 0,
        len: intact_root().len() as u32,
        checksum: crc_fast::crc32_iscsi(&intact_root()),
    };
    if let Some(content) = content {
        finish(history.objects.bucket.put_object(&object_name(object), vec![content])).unwrap();
    }

    let topic = TopicId([number; 16]);
    let head = RemoteHead { end: 10, root: Some(root), ..RemoteHead::empty(1, 0, 0) };
    let mut image = history.image.borrow_mut();
    image.apply(&Record::Topic { name: number.to_string().as_str().into(), id: topic });
    image.apply(&Record::Partition { topic, index: 0, partition: Box::new(PartitionImage::new(&[1], &[DirId::ZERO])) });
    image.apply(&Record::RemoteHead { topic, index: 0, head: Some(Box::new(head)) });
    (topic, 0)
}

fn intact_root() -> Bytes {
    Page::default().encode()
}

#[test]
fn a_lost_root_is_reported_before_the_first_eviction() {
    for content in [None, Some(Bytes::new()), Some(vec![7; intact_root().len()].into())] {
        let (owner, _) = confirmed();
        let keys = [upload(&owner, 1, Some(intact_root())), upload(&owner, 2, content)];

        assert!(may_evict(&owner));
        assert_eq!(keys.map(|key| owner.image().tiering().damage(key)), [None, Some(Damage { start: 0, end: 10 })]);
    }
}

#[test]
fn a_lost_root_is_reported_beside_earlier_damage() {
    for (start, end) in [(0, 3), (3, 7), (7, 10)] {
        let (owner, _) = confirmed();
        let (topic, index) = upload(&owner, 1, None);
        owner.image.borrow_mut().apply(&Record::BucketDamage { topic, index, damage: Some(Damage { start, end }) });

        assert!(may_evict(&owner));
        assert_eq!(owner.image().tiering().damage((topic, index)), Some(Damage { start: 0, end: 10 }));
    }
}

#[test]
fn a_root_that_cannot_be_read_stops_eviction_and_is_reported() {
    let server = Arc::<Server>::default();
    let owner = original_on(server.clone());
    finish(renew(&owner, 1));
    upload(&owner, 1, Some(intact_root()));

    let denied = &Some(("data", RequestError::Denied("InvalidObjectState".to_owned())));
    let outage = &Some(("data", RequestError::Unavailable("timed out".to_owned())));
    let status = Status::default();
    let mut ownership = Ownership::default();
    for (error, evicts) in
        [(outage, false), (denied, false), (&None, true), (outage, true), (denied, false), (outage, false)]
    {
        server.read_error.lock().clone_from(error);
        assert_eq!(finish(ownership.check(&owner, &status)).unwrap(), Some(CLAIM.generation));
        assert_eq!(ownership.allows_eviction(), evicts, "{error:?}");
        assert_eq!(status.failures().contains_key(&Activity::Eviction), !evicts, "{error:?}");
    }
}

#[test]
fn a_denied_claim_or_lease_stops_eviction() {
    for folder in ["claims", "leases"] {
        let server = Arc::<Server>::default();
        let owner = original_on(server.clone());
        let mut ownership = Ownership::default();
        finish(renew(&owner, 1));

        for is_denied in [false, true, false] {
            *server.read_error.lock() = is_denied.then(|| (folder, RequestError::Denied("no key".to_owned())));
            drop(finish(ownership.check(&owner, &Status::default())));
            assert_eq!(ownership.allows_eviction(), !is_denied, "{folder}");
        }
    }
}

#[test]
fn a_loss_that_cannot_be_reported_stops_eviction() {
    let (owner, mut ownership) = confirmed();
    upload(&owner, 1, None);

    for has_controller in [false, false, true] {
        owner.has_controller.set(has_controller);
        drop(finish(ownership.check(&owner, &Status::default())));
        assert_eq!(ownership.allows_eviction(), has_controller);
    }
}

#[test]
fn a_lost_lease_stops_eviction_without_the_controller() {
    let (owner, mut ownership) = confirmed();
    assert_eq!(finish(renew(&History { broker_epoch: 2, ..owner.clone() }, 1)), 1);

    owner.has_controller.set(false);
    assert!(finish(ownership.check(&owner, &Status::default())).is_err());
    assert!(!ownership.allows_eviction());
}

#[test]
fn a_superseded_cluster_releases_its_claim_despite_a_concurrent_renewal() {
    let (owner, mut ownership) = confirmed();
    finish(millrace_tiering::claim::create(&*owner.objects.bucket, 1, &Default::default())).unwrap();

    let status = Status::default();
    let mut check = Box::pin(ownership.check(&owner, &status));
    assert!(check.as_mut().now_or_never().is_none());
    finish(owner.submit(TieringCommand::Renew { token: 0 })).unwrap();

    assert!(matches!(finish(check), Err(TieringError::Superseded)));
    assert!(owner.image().tiering().claim().unwrap().is_rolled_back);
}

#[test]
fn neither_copy_sweeps_once_one_has_lost_the_lease() {
    let (owner, _) = confirmed();
    let copy = History { broker_epoch: 2, ..owner.clone() };
    upload(&copy, 1, Some(intact_root()));

    finish(renew(&owner, 1));
    let generation = Generation { incarnation: 0, number: 9 };
    let later = Snapshot { generation, is_partial: false, roots: Vec::new(), body: Bytes::new() };
    finish(snapshots::write(&*owner.objects.bucket, &later, 1, 0)).unwrap();

    assert!(matches!(finish(sweep::audit_and_run(&copy, CLAIM)), Err(TieringError::AwaitsTakeover)));
    assert!(matches!(finish(sweep::audit_and_run(&owner, CLAIM)), Err(TieringError::Disputed)));

    // This one began before the dispute.
    assert!(matches!(finish(sweep::run(&owner.objects, CLAIM, &owner.settings(), 0)), Err(TieringError::Disputed)));
    finish(owner.objects.bucket.delete_objects(vec![dispute_name(0)])).unwrap();
    assert_eq!(finish(sweep::run(&owner.objects, CLAIM, &owner.settings(), 0)).unwrap().deleted_objects, 1);
}

#[test]
fn a_snapshot_that_expires_during_a_sweep_is_no_damage() {
    for steps in 0..6 {
        let owner = original();
        let bucket = &*owner.objects.bucket;
        let snapshot = Snapshot::of(&owner.image(), Bytes::new()).unwrap();
        let ids = [1, 2].map(|index| finish(snapshots::write(bucket, &snapshot, index, 0)).unwrap());

        let settings = owner.settings();
        let sweep = sweep::run(&owner.objects, CLAIM, &settings, 0).map(|swept| swept.is_ok()).boxed_local().shared();
        for _ in 0..steps {
            sweep.clone().now_or_never();
        }
        finish(bucket.delete_objects(vec![format!("snapshots/{}", ids[0])])).unwrap();
        assert!(finish(sweep), "{steps}");
        assert_eq!(finish(snapshots::list(bucket)).unwrap(), ids[1..]);
    }
}
