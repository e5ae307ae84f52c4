//! A broker's connection to the bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64};

use millrace_config::{BucketConfig, LiveConfig};
use millrace_replica::ReplicaManager;
use millrace_tiering::bucket::{self, BucketError};
use millrace_tiering::read::Reader;
use millrace_tiering::restore_target::RestoreTarget;
use millrace_tiering::upload::Uploader;
use millrace_tiering::{Objects, PageCache, Settings, Status};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::background::Background;
use super::metered::{MeteredBucket, Traffic};

pub struct Tiering {
    pub url: String,
    pub status: Arc<Status>,
    pub reader: Reader,
    pub puts: Arc<Traffic>,
    pub gets: Arc<Traffic>,
    pub deleted_objects: AtomicU64,
    /// This broker's last snapshot and sweep, in ms since 1970; −1 if there was none.
    pub snapshot_ms: AtomicI64,
    pub sweep_ms: AtomicI64,
    /// As of that snapshot.
    pub(crate) restore_target: Mutex<Option<RestoreTarget>>,
    /// Use it only through `background`, which drives its connections.
    pub(crate) objects: Objects,
    pub(crate) uploader: Uploader,
    pub(crate) background: Background,
    /// Starts the next round at once.
    pub(crate) upload_requested: Notify,
    config: Arc<LiveConfig>,
}

impl Tiering {
    /// `None` if tiered storage is off. Sends no request. Call it before `replicas` gets its first image.
    pub fn open(config: &Arc<LiveConfig>, replicas: &Arc<ReplicaManager>) -> Result<Option<Arc<Tiering>>, BucketError> {
        let current = config.current();
        current.tiering.bucket.as_ref().map(|bucket| Tiering::new(bucket, config, replicas).map(Arc::new)).transpose()
    }

    fn new(
        bucket: &BucketConfig,
        config: &Arc<LiveConfig>,
        replicas: &Arc<ReplicaManager>,
    ) -> Result<Tiering, BucketError> {
        let settings = settings(config);
        let pages = PageCache::new(settings.page_cache_bytes);
        let puts = Arc::<Traffic>::default();
        let gets = Arc::<Traffic>::default();

        let status = Arc::<Status>::default();
        let consumer_objects =
            Objects { bucket: open_metered(bucket, config, &puts, &gets, true)?, pages: pages.clone() };
        let lookup_objects =
            Objects { bucket: open_metered(bucket, config, &puts, &gets, false)?, pages: pages.clone() };
        let reader = Reader::with_lookups(consumer_objects, lookup_objects, settings.block_cache_bytes, status.clone());
        let objects = Objects { bucket: open_metered(bucket, config, &puts, &gets, false)?, pages };
        let background = Background::start().map_err(|error| BucketError(format!("cannot start a thread: {error}")))?;
        tracing::info!(url = bucket.url, "tiered storage is enabled");
        replicas.set_remote_log(Arc::new(reader.clone()));

        Ok(Tiering {
            url: bucket.url.clone(),
            uploader: Uploader::new(objects.clone(), replicas.clone(), status.clone(), rand::random()),
            status,
            reader,
            puts,
            gets,
            deleted_objects: AtomicU64::new(0),
            snapshot_ms: AtomicI64::new(-1),
            sweep_ms: AtomicI64::new(-1),
            restore_target: Mutex::default(),
            objects,
            background,
            upload_requested: Notify::new(),
            config: config.clone(),
        })
    }

    pub fn settings(&self) -> Settings {
        settings(&self.config)
    }
}

fn open_metered(
    bucket: &BucketConfig,
    config: &Arc<LiveConfig>,
    puts: &Arc<Traffic>,
    gets: &Arc<Traffic>,
    serves_consumers: bool,
) -> Result<Arc<MeteredBucket>, BucketError> {
    let inner = bucket::open_with(bucket, &config.s3_options())?;
    let metered =
        MeteredBucket { inner, config: config.clone(), puts: puts.clone(), gets: gets.clone(), serves_consumers };
    Ok(Arc::new(metered))
}

fn settings(config: &LiveConfig) -> Settings {
    let config = config.current();
    Settings {
        key_map_bytes: config.cleaner.key_map_bytes as usize,
        upload_interval_ms: config.tiering.upload_interval_ms.cast_signed(),
        erasure_deadline_ms: config.tiering.erasure_deadline_ms,
        producer_expiration_ms: config.producer_id_expiration_ms.into(),
        ..Settings::new(usize::try_from(config.memory_limit).unwrap_or(usize::MAX))
    }
}
