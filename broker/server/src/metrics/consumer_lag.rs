//! How far groups are behind: in offsets, from what they have committed to the high watermark, and in seconds, since when
//! the first record that they lack has been there.
//!
//! The time is that of the record's batch, from the log's index. Looking it up may read from the disk, so that it is done
//! only for partitions in which a group is behind, once for each offset, and for some of them in each scrape: those whose
//! turn has not come show what was found before. Leaders of partitions without a replica here are asked now and then.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_config::Level;
use millrace_core::Broker;
use millrace_core::replication::{Afar, Sight, Wanted};
use millrace_groups::types::{GroupReport, TopicReport};
use millrace_metadata::{Image, TopicId};
use millrace_replica::Partition;
use tokio::runtime::Handle;

use super::exposition::Page;
use super::jmx_names::EXPORTER;
use super::series::Series;

/// Times that one scrape looks up.
const LOOK_UPS: usize = 200;
/// Other brokers are not asked more often.
const ASK_AGAIN: Duration = Duration::from_secs(10);
const MS: f64 = 1000.0;

const fn lag(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::gauge(name, help).bean("kafka.consumer.group", "ConsumerLagMetrics", bean)
}

const SUM: Series = lag("millrace_group_lag", "Records of a topic that a group has not committed.", "SumOffsetLag");
const MAX: Series = lag(
    "millrace_group_max_lag",
    "Records that a group has not committed, of the partition with the most.",
    "MaxOffsetLag",
);
const MAX_SECONDS: Series = lag(
    "millrace_group_max_lag_seconds",
    "Age of the oldest record of a topic that a group has not committed.",
    "EstimatedMaxTimeLag",
);
const EACH: Series =
    lag("millrace_group_partition_lag", "Records of a partition that a group has not committed.", "OffsetLag")
        .at(Level::PerTopicPerPartition);
const EACH_SECONDS: Series = lag(
    "millrace_group_partition_lag_seconds",
    "Age of the oldest record of a partition that a group has not committed.",
    "EstimatedTimeLag",
)
.at(Level::PerTopicPerPartition);

const OFFSET: Series =
    Series::foreign("kafka", EXPORTER, "kafka_consumergroup_current_offset").at(Level::PerTopicPerPartition);

/// Topic and partition.
type Spot = (TopicId, i32);

/// When the first record that a group lacks was written.
#[derive(Debug, Clone, Copy)]
struct Since {
    /// What the group had committed when that was looked up.
    offset: i64,
    /// ms since 1970.
    ms: Option<i64>,
    /// Number of the scrape that looked it up.
    scrape: u64,
}

/// What is known from earlier scrapes.
#[derive(Default)]
pub struct Lags {
    scrape: u64,
    known: HashMap<(Arc<str>, Spot), Since>,
    afar: Afar,
    /// What other brokers showed, for the offset that was farthest behind, and when they were asked.
    sights: BTreeMap<Spot, (i64, Sight)>,
    asked: Option<Instant>,
}

/// A group's place in a partition.
struct Place {
    spot: Spot,
    /// The replica here, if there is one.
    here: Option<Arc<Partition>>,
    offset: i64,
    behind: i64,
    ms: Option<i64>,
}

/// Its places in a topic.
struct Row<'a> {
    group: &'a Arc<str>,
    topic: &'a str,
    places: Vec<Place>,
}

impl Lags {
    /// Adds the lag of each group in each topic.
    pub fn collect(&mut self, page: &mut Page<'_>, broker: &Broker, groups: &[GroupReport]) {
        let image = broker.image();
        let mut rows = Vec::new();
        for group in groups {
            for report in group.topics.iter().filter(|report| page.shows_topic(&report.topic)) {
                let places = places(broker, &image, report);
                rows.push(Row { group: &group.group_id, topic: &report.topic, places });
            }
        }
        self.look_afar(broker, &mut rows);
        rows.retain(|row| !row.places.is_empty());
        self.date(&mut rows);
        show(page, &rows, broker.clock.now_ms());
    }

    /// Asks the leaders of partitions that are not here, and leaves out what they do not tell.
    fn look_afar(&mut self, broker: &Broker, rows: &mut [Row<'_>]) {
        let mut farthest: BTreeMap<Spot, i64> = BTreeMap::new();
        for place in rows.iter().flat_map(|row| &row.places).filter(|place| place.here.is_none()) {
            let offset = farthest.entry(place.spot).or_insert(place.offset);
            *offset = place.offset.min(*offset);
        }
        let is_due = self.asked.is_none_or(|asked| asked.elapsed() >= ASK_AGAIN);
        if is_due && !farthest.is_empty() {
            let wanted = farthest.iter().map(|((topic, index), offset)| Wanted {
                topic: *topic,
                index: *index,
                offset: *offset,
            });
            let wanted: Vec<Wanted> = wanted.collect();
            // A scrape has a thread of its own, which may wait.
            let seen = Handle::current().block_on(self.afar.look(broker, &wanted));
            self.sights = seen.into_iter().map(|(one, sight)| ((one.topic, one.index), (one.offset, sight))).collect();
            self.asked = Some(Instant::now());
        }
        for row in rows {
            row.places.retain_mut(|place| {
                if place.here.is_some() {
                    return true;
                }
                let Some((_, sight)) = self.sights.get(&place.spot) else { return false };
                place.behind = (sight.high_watermark - place.offset).max(0);
                true
            });
        }
    }

    /// Finds out since when groups are behind.
    fn date(&mut self, rows: &mut [Row<'_>]) {
        self.scrape += 1;
        let mut before = std::mem::take(&mut self.known);
        let mut late = Vec::new();
        for row in rows {
            for place in row.places.iter_mut().filter(|place| place.behind > 0) {
                let key = (row.group.clone(), place.spot);
                let known = before.remove(&key);
                late.push((key, known, place));
            }
        }
        // Those that have waited longest come first.
        late.sort_by_key(|(_, known, _): &(_, Option<Since>, _)| known.map(|known| known.scrape));
        let mut left = LOOK_UPS;
        for (key, known, place) in late {
            let since = match known {
                Some(known) if known.offset == place.offset => Some(known),
                known if left == 0 => known,
                known => {
                    left -= 1;
                    self.look_up(place).or(known)
                }
            };
            if let Some(since) = since {
                place.ms = since.ms;
                self.known.insert(key, since);
            }
        }
    }

    fn look_up(&self, place: &Place) -> Option<Since> {
        let ms = match &place.here {
            Some(partition) => partition.log().timestamp_near(place.offset).ok()?,
            None => match self.sights.get(&place.spot) {
                Some((offset, sight)) if *offset == place.offset => Some(sight.ms?),
                _ => return None,
            },
        };
        Some(Since { offset: place.offset, ms, scrape: self.scrape })
    }
}

/// Where the group is in each partition. Offsets of a topic that was deleted are of no use.
fn places(broker: &Broker, image: &Image, report: &TopicReport) -> Vec<Place> {
    let Some(topic) = image.topic(&report.topic) else { return Vec::new() };
    let of_this = |id: TopicId| id == topic.id || id == TopicId::default();
    let offsets = report.offsets.iter().filter(|(_, id, _)| of_this(*id));
    let place = |(index, _, offset): &(i32, TopicId, i64)| {
        let here = broker.replicas.partition_by_id(&topic.id, *index).ok();
        let behind = here.as_ref().map_or(0, |partition| (partition.high_watermark() - offset).max(0));
        Place { spot: (topic.id, *index), here, offset: *offset, behind, ms: None }
    };
    offsets.map(place).collect()
}

fn show(page: &mut Page<'_>, rows: &[Row<'_>], now_ms: i64) {
    let seconds = |place: &Place| place.ms.map_or(0.0, |ms| (now_ms - ms).max(0) as f64 / MS);
    let mut each = |series: &Series, value: &dyn Fn(&Row<'_>) -> f64| {
        page.many(series, |out| {
            rows.iter().for_each(|row| out.put(&[("group", row.group), ("topic", row.topic)], value(row)));
        });
    };
    each(&SUM, &|row| row.places.iter().map(|place| place.behind).sum::<i64>() as f64);
    each(&MAX, &|row| row.places.iter().map(|place| place.behind).max().unwrap_or(0) as f64);
    each(&MAX_SECONDS, &|row| row.places.iter().map(seconds).fold(0.0, f64::max));
    let mut single = |series: &Series, value: &dyn Fn(&Place) -> f64| {
        page.many(series, |out| {
            for (row, place) in rows.iter().flat_map(|row| row.places.iter().map(move |place| (row, place))) {
                let partition = place.spot.1.to_string();
                let labels = [("group", &**row.group), ("topic", row.topic), ("partition", &*partition)];
                out.put(&labels, value(place));
            }
        });
    };
    single(&EACH, &|place| place.behind as f64);
    single(&EACH_SECONDS, &seconds);
    single(&OFFSET, &|place| place.offset as f64);
}
