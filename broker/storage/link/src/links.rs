//! Runs the tasks of each link on this broker. Without a link, it only waits for metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_metadata::link::{Link, LinkState};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_tasks::restarting;
use millrace_wire::extensions::{
    AlterLinksRequest, CheckLinkRequest, CheckLinkResponse, DescribeLinksResponse, ReadLinkRequest, ReadLinkResponse,
};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::context::Context;
use crate::error::LinkError;
use crate::host::LinkHost;
use crate::source::{self, RECREATED, fetch};
use crate::{alter, check, copy, describe, follow, forced};

/// Of one response to [`ReadLinkRequest`].
const READ_BYTES: i32 = 4 << 20;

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

    pub async fn alter(&self, request: AlterLinksRequest) -> Result<(), LinkError> {
        alter::apply(&*self.host, request).await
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
