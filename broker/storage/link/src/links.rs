//! Runs the tasks of each link on this broker. Without a link, it only waits for metadata.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use millrace_metadata::features::{self, LINK_COMPARISONS};
use millrace_metadata::link::{Link, LinkState};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_tasks::restarting;
use millrace_wire::extensions::{
    AlterLinksRequest, CheckLinkRequest, CheckLinkResponse, CompareLinkRequest, CompareLinkResponse,
    DescribeLinksResponse, ReadLinkRequest, ReadLinkResponse, link_action,
};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::context::Context;
use crate::error::LinkError;
use crate::host::LinkHost;
use crate::reports::{MovedOffsets, Moves};
use crate::source::{self, RECREATED, fetch};
use crate::{alter, check, copy, describe, differences, follow, forced, left_behind};

/// Of one response to [`ReadLinkRequest`].
const READ_BYTES: i32 = 4 << 20;
/// The longest wait of a request for a round of the coordinator.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);

/// How current a link is, in wall-clock time. Both are the time of its creation at first.
pub struct LinkTimes {
    pub name: String,
    /// When it last compared this cluster with the source.
    pub compared_ms: i64,
    /// The copies have the records that the source had at this time.
    pub copied_ms: i64,
}

pub struct Links {
    host: Arc<dyn LinkHost>,
    /// By link id.
    running: Mutex<BTreeMap<u64, Arc<Context>>>,
}

impl Links {
    pub fn with_host(host: Arc<dyn LinkHost>) -> Arc<Links> {
        Arc::new(Links { host, running: Mutex::default() })
    }

    /// Runs until it is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(self.supervise())
    }

    async fn supervise(self: Arc<Self>) {
        let mut images = self.host.images();
        // By link id and version. Dropping a set aborts its tasks.
        let mut tasks: BTreeMap<(u64, i32), JoinSet<()>> = BTreeMap::new();

        loop {
            let image = images.borrow_and_update().clone();
            tasks.retain(|(id, version), _| image.link_by_id(*id).is_some_and(|link| link.version == *version));
            self.forget_deleted(&image);

            for link in image.links().values() {
                tasks.entry((link.id, link.version)).or_insert_with(|| self.start(link));
            }

            drop(image);
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    fn forget_deleted(&self, image: &Image) {
        let mut running = self.running.lock();
        running.retain(|id, _| image.link_by_id(*id).is_some());

        for cx in running.values() {
            cx.reports.partitions.lock().retain(|(topic, _), _| image.topic_by_id(topic).is_some());
        }
    }

    fn start(&self, link: &Arc<Link>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let reports = self.context(link.id).map(|former| former.reports.clone()).unwrap_or_default();
        let cx = match Context::new(self.host.clone(), link.clone(), reports) {
            Ok(cx) => Arc::new(cx),
            Err(error) => {
                tracing::error!(link = link.name, %error, "this broker cannot run the link");
                return tasks;
            }
        };
        self.running.lock().insert(link.id, cx.clone());

        if link.state == LinkState::Active {
            tasks.spawn(restarting("link-copy", cx.clone(), copy::run));
        }
        tasks.spawn(restarting("link-promotion", cx.clone(), forced::run));
        tasks.spawn(restarting("link-coordinator", cx, follow::run));
        tasks
    }

    fn context(&self, link: u64) -> Option<Arc<Context>> {
        self.running.lock().get(&link).cloned()
    }

    /// One link, or all.
    pub fn describe(&self, name: Option<&str>) -> DescribeLinksResponse {
        let image = self.host.image();
        let wanted = image.links().values().filter(|link| name.is_none_or(|name| name == link.name));
        let links = wanted.map(|link| {
            let reports = self.context(link.id).map(|cx| cx.reports.clone()).unwrap_or_default();
            describe::link(&*self.host, &image, link, &reports)
        });

        DescribeLinksResponse {
            metadata_index: image.index.cast_signed(),
            links: links.collect(),
            ..Default::default()
        }
    }

    /// Of the active links that this broker coordinates.
    pub fn times(&self) -> Vec<LinkTimes> {
        let image = self.host.image();
        let running = image.links().values().filter_map(|link| self.context(link.id));

        let times = running.filter(|cx| cx.link.state == LinkState::Active && cx.is_coordinator(&image)).map(|cx| {
            let comparison = cx.reports.report(&image, &cx.link, self.host.id()).comparison;
            LinkTimes {
                name: cx.link.name.clone(),
                compared_ms: comparison.compared_ms.unwrap_or(cx.link.created_ms),
                copied_ms: comparison.copied_ms.unwrap_or(cx.link.created_ms),
            }
        });
        times.collect()
    }

    pub async fn compare(&self, request: &CompareLinkRequest) -> Result<CompareLinkResponse, LinkError> {
        let cx = self.named(&request.name)?;
        let limit = Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0)).min(ROUND_TIMEOUT);
        let can_wait = !limit.is_zero() && cx.link.state != LinkState::Paused && cx.is_coordinator(&self.host.image());
        let is_fresh = can_wait && cx.reports.requests.run(Moves::new(), limit).await.is_some();

        let image = self.host.image();
        let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
        let comparison = cx.reports.report(&image, link, self.host.id()).comparison;
        Ok(CompareLinkResponse {
            is_fresh,
            differences: differences::all(&image, link, &comparison).to_wire(),
            left_behind: left_behind::read(&image, link)?.to_wire(),
            ..Default::default()
        })
    }

    pub async fn alter(&self, request: AlterLinksRequest) -> Result<(), LinkError> {
        if request.action == link_action::MOVE_GROUPS {
            return Ok(self.move_groups(&request).await?);
        }
        alter::apply(&*self.host, request).await
    }

    async fn move_groups(&self, request: &AlterLinksRequest) -> Result<(), ApiError> {
        let image = self.host.image();
        features::require(&image, LINK_COMPARISONS, "Moves of groups")?;

        let cx = self.named(&request.name)?;
        if cx.link.state == LinkState::Paused {
            return Err(ApiError::new(ErrorCode::InvalidRequest, "The link is paused; resume it first."));
        }
        if !cx.is_coordinator(&image) {
            return Err(ApiError::new(ErrorCode::OffsetNotAvailable, "Another broker coordinates the link."));
        }
        if request.validate_only {
            return Ok(alter::check_groups(&image, &cx.link, &request.topics)?);
        }

        let offsets = if request.is_forced { MovedOffsets::Kept } else { MovedOffsets::Replaced };
        let moves = request.topics.iter().map(|id| (id.clone(), offsets)).collect();
        let result = cx.reports.requests.run(moves, ROUND_TIMEOUT).await;
        result.unwrap_or_else(|| Err(ApiError::new(ErrorCode::OffsetNotAvailable, "The source does not respond.")))
    }

    fn named(&self, name: &str) -> Result<Arc<Context>, ApiError> {
        self.host.image().links().get(name).and_then(|link| self.context(link.id)).ok_or_else(|| alter::no_link(name))
    }

    pub async fn check(&self, request: CheckLinkRequest) -> Result<CheckLinkResponse, LinkError> {
        check::run(&self.host, request).await
    }

    pub async fn read(&self, request: &ReadLinkRequest) -> Result<ReadLinkResponse, LinkError> {
        let name = &request.topic;
        let copy =
            self.host.image().topic(name).and_then(|topic| topic.copy.clone()).ok_or_else(|| not_copied(name))?;
        let cx = self.context(copy.link).ok_or_else(|| not_copied(name))?;

        let (client, metadata) = cx.source.metadata(Some(std::slice::from_ref(name))).await?;
        let topic = metadata.topics.first().ok_or(millrace_client::Error::MissingEntry("topic"))?;
        millrace_client::check(&format!("topic {name}"), topic.error_code, None)?;
        if source::is_recreated(topic, &copy) {
            return Err(LinkError::Unsuitable(RECREATED.to_owned()));
        }

        let read =
            source::reconnecting(|| fetch::read(&client, topic, request.partition, request.offset, READ_BYTES)).await;
        let (records, ends) = match read {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                return Err(ApiError::from(ErrorCode::OffsetOutOfRange).into());
            }
            read => read?,
        };

        Ok(ReadLinkResponse {
            log_start_offset: ends.log_start,
            last_stable_offset: ends.last_stable,
            high_watermark: ends.high_watermark,
            records: records.freeze(),
            ..Default::default()
        })
    }
}

fn not_copied(name: &str) -> ApiError {
    ApiError::new(ErrorCode::ResourceNotFound, format!("No link copies {name}."))
}
