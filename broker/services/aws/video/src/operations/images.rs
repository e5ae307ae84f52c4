//! GetImages.

use std::sync::Arc;

use futures::{StreamExt, stream};
use millrace_aws::{Blob, Call, Error, Response, Timestamp, paging};
use millrace_aws_model::required;
use millrace_aws_model::video_archive::{Format, GetImagesInput, GetImagesOutput, Image, ImageError};
use millrace_security::Operation;

use super::lookup::StreamRef;
use super::shapes;
use crate::decoder::{ImageFormat, Slot};
use crate::index::{Clock, Entry, NS_PER_MS};
use crate::matroska::Cluster;
use crate::search::Selector;
use crate::service::{Media, OpenStream, Video};

const MAX_RANGE_MS: i64 = 300_000;
const DEFAULT_INTERVAL_MS: i64 = 3000;
const DEFAULT_JPEG_QUALITY: u32 = 80;
const MAX_PAGE_IMAGES: usize = 25;
/// A page ends before the image that would exceed it.
const MAX_PAGE_BYTES: usize = 12 << 20;
/// How far before its first timestamp a page looks for a keyframe.
const LOOKBACK_MS: i64 = 40_000;
/// How far before its fragment's timecode a leading frame may be displayed.
const LOOKAHEAD_MS: i64 = 5000;
const MAX_PAGE_FRAGMENTS: usize = 20_000;

fn image_format(input: &GetImagesInput) -> Result<ImageFormat, Error> {
    let quality = input.format_config.as_ref().and_then(|config| config.get("JPEGQuality"));
    let quality = quality.map_or(DEFAULT_JPEG_QUALITY, |text| text.parse().unwrap_or(0));
    if !(1..=100).contains(&quality) {
        return Err(Error::validation("JPEGQuality must be an integer from 1 to 100."));
    }

    let width = input.width_pixels;
    let height = input.height_pixels;
    if width.is_some() {
        required("heightPixels", height)?;
    }
    Ok(ImageFormat { jpeg_quality: (input.format == Format::Jpeg).then_some(quality), width, height })
}

/// The timestamps of this page, and that of the next page.
fn timestamps(input: &GetImagesInput) -> Result<(Vec<i64>, Option<i64>), Error> {
    let Selector { start_ms, end_ms, .. } =
        Selector::new(shapes::clock(Some(input.image_selector_type)), input.start_timestamp, input.end_timestamp)?;
    if end_ms.saturating_sub(start_ms) > MAX_RANGE_MS {
        return Err(Error::invalid_argument("EndTimestamp must be at most 300 seconds after StartTimestamp."));
    }

    let interval = input.sampling_interval.unwrap_or(DEFAULT_INTERVAL_MS);
    let limit = input.max_results.unwrap_or(MAX_PAGE_IMAGES).min(MAX_PAGE_IMAGES);
    let from: i64 = input.next_token.as_deref().map(paging::parse_token).transpose()?.unwrap_or(start_ms);
    let mut all = (from.max(start_ms)..=end_ms).step_by(interval as usize);
    Ok((all.by_ref().take(limit).collect(), all.next()))
}

/// The images of one response.
struct Page<'a> {
    video: &'a Video,
    stream: OpenStream,
    slot: Slot<'a>,
    clock: Clock,
    format: ImageFormat,
    images: Vec<Image>,
    free_bytes: usize,
}

impl Page<'_> {
    fn fail(&mut self, times_ms: &[i64], error: ImageError) {
        self.images.extend(times_ms.iter().map(|at| Image {
            time_stamp: Some(Timestamp(*at)),
            error: Some(error),
            image_content: None,
        }));
    }

    /// For each time, the timestamp of the frame of `entry` that is then displayed. True if one of them is displayed
    /// before the first frame in decoding order.
    async fn frames_at(&self, entry: &Entry, times_ms: &[i64]) -> Result<Option<(Vec<i64>, bool)>, Error> {
        let Ok(cluster) = Cluster::read(&self.video.load(&self.stream, entry).await?, entry.cluster_start) else {
            return Ok(None);
        };

        let frames = cluster.frames.iter().filter(|frame| frame.track == cluster.header.main_track());
        let timestamps = frames.map(|frame| frame.timestamp_ns);
        let displayed = |at_ms: &i64| {
            let at_ns = cluster.timestamp_ns + (at_ms - entry.time_ms(self.clock)) * NS_PER_MS;
            timestamps.clone().filter(|ns| *ns <= at_ns).max().or_else(|| timestamps.clone().min())
        };
        let frames: Option<Vec<i64>> = times_ms.iter().map(displayed).collect();
        let is_leading = times_ms.first().and_then(displayed) < timestamps.clone().next();
        Ok(frames.map(|frames| (frames, is_leading)))
    }

    /// Adds the images at `times_ms`, which lie in the last of `entries`. False if the page is full.
    async fn add(&mut self, entries: &[Entry], times_ms: &[i64]) -> Result<bool, Error> {
        let Some(entry) = entries.last() else {
            self.fail(times_ms, ImageError::NoMedia);
            return Ok(true);
        };
        let Some((frames, is_leading)) = self.frames_at(entry, times_ms).await? else {
            self.fail(times_ms, ImageError::MediaError);
            return Ok(true);
        };

        // In an open GOP, leading frames refer to the previous fragment.
        let run = entries.iter().rev().take_while(|earlier| earlier.discontinuities == entry.discontinuities);
        let keyframe = run.enumerate().skip(usize::from(is_leading)).find(|(_, earlier)| earlier.starts_with_keyframe);
        let keyframe = keyframe.map_or(0, |(distance, _)| distance);
        let mut distinct = frames.clone();
        distinct.dedup();

        let input = matroska(self.stream.clone(), entries[entries.len() - 1 - keyframe..].to_vec());
        let decoded = self.slot.decode(input, &distinct, self.format, self.free_bytes).await?;
        let is_alone = self.images.is_empty() && decoded.images.is_empty();
        if decoded.images.len() < distinct.len() && (!decoded.is_truncated || is_alone) {
            self.fail(times_ms, ImageError::MediaError);
            return Ok(true);
        }

        for (at, frame) in times_ms.iter().zip(frames) {
            let image = decoded.images.get(distinct.partition_point(|earlier| *earlier < frame));
            let Some(image) = image.filter(|image| image.len() < self.free_bytes) else { return Ok(false) };
            self.free_bytes -= image.len();
            self.images.push(Image {
                time_stamp: Some(Timestamp(*at)),
                error: None,
                image_content: Some(Blob(image.clone())),
            });
        }

        Ok(true)
    }
}

/// The entries as one Matroska stream, with the header of the first.
fn matroska(stream: OpenStream, entries: Vec<Entry>) -> Media {
    let chunks = entries.into_iter().map(Arc::new).enumerate().flat_map(|(position, entry)| {
        (0..entry.chunks.len()).map(move |index| (entry.clone(), index, position > 0 && index == 0))
    });
    let read = move |(entry, index, skips_header): (Arc<Entry>, usize, bool)| {
        let stream = stream.clone();
        async move {
            let chunk = stream.chunk(&entry, index).await?;
            Ok(if skips_header { chunk.slice(entry.cluster_start.min(chunk.len())..) } else { chunk })
        }
    };
    stream::iter(Vec::from_iter(chunks)).then(read).boxed()
}

pub async fn get_images(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: GetImagesInput = call.decode()?;
    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let stream = video.open(target.authorize(&video, &call, Operation::Read).await?, call.holder())?;
    stream.storage.view.require_retention()?;

    let clock = shapes::clock(Some(input.image_selector_type));
    let format = image_format(&input)?;
    let (times_ms, next_ms) = timestamps(&input)?;
    let start_ms = times_ms.first().map_or(0, |at| at - LOOKBACK_MS);
    let end_ms = times_ms.last().map_or(0, |at| at.saturating_add(LOOKAHEAD_MS));
    let slot = video.decoder.slot(&stream.holder).await?;
    let selector = Selector { clock, start_ms, end_ms };
    let entries = selector.ordered(stream.storage.select(selector, None, MAX_PAGE_FRAGMENTS).await?);

    // The entries up to the one that contains a time, or none.
    let prefix = |at: &i64| {
        let exact = entries.iter().rposition(|entry| clock == Clock::ProducerTimestamp && entry.displays(*at));
        exact.or_else(|| entries.iter().rposition(|entry| entry.contains(clock, *at))).map_or(0, |index| index + 1)
    };
    let groups: Vec<_> = times_ms.chunk_by(|a, b| prefix(a) == prefix(b)).collect();
    let mut page = Page { video: &video, stream, slot, clock, format, images: Vec::new(), free_bytes: MAX_PAGE_BYTES };
    for times_ms in groups {
        if !page.add(&entries[..prefix(&times_ms[0])], times_ms).await? {
            break;
        }
    }

    // Base64 takes a third more.
    call.reserve((MAX_PAGE_BYTES - page.free_bytes) / 3 * 4 + (4 << 10)).await?;
    let next_token = times_ms.get(page.images.len()).copied().or(next_ms).map(|at| paging::token(&at));
    call.reply(&GetImagesOutput { images: Some(page.images), next_token })
}
