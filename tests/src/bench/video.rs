//! Benchmarks of Kinesis Video Streams: cameras that send each frame in real time, and live readers.

use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use hdrhistogram::Histogram;
use serde_json::json;

use super::scenarios::{Bench, Row};
use super::{Meter, Variant};
use crate::harness::{free_port, proc};
use crate::raw::video::{Request, cluster, header};

/// Row names for the command line.
pub const ROWS: [Row; 2] = [
    ("video", |bench, variant| bench.video(variant, 5)),
    ("video-watched", |bench, variant| bench.video(variant, CAMERAS)),
];

const CAMERAS: u32 = 100;
const FRAMES_PER_SECOND: u16 = 25;
/// 2 Mbit/s.
const FRAME_BYTES: usize = 10_000;
const SECONDS: f64 = 60.0;

/// Sends one fragment each second from `start` on, and reports when each one's last frame is sent.
fn film(mut upload: Request, start: Instant, seconds: u64, finished: &Sender<Instant>) -> Result<()> {
    let (frame, interval) = (vec![0x5A; FRAME_BYTES], Duration::from_secs(1) / u32::from(FRAMES_PER_SECOND));
    upload.send_chunk(&header())?;
    let mut due = start;
    for second in 0..seconds {
        let fragment = cluster(second, FRAMES_PER_SECOND, &frame);
        let mut pieces = fragment.chunks(fragment.len().div_ceil(FRAMES_PER_SECOND.into())).peekable();
        while let Some(piece) = pieces.next() {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            if pieces.peek().is_none() {
                // The due time includes any delay from a full socket. Fails if the camera has no reader.
                let _ = finished.send(due);
            }
            upload.send_chunk(piece)?;
            due += interval;
        }
    }
    upload.send_chunk(&[])?;
    let mut persisted = 0;
    while let Some(ack) = upload.read_chunk()? {
        persisted += u64::from(String::from_utf8(ack)?.contains("PERSISTED"));
    }
    ensure!(persisted == seconds, "{persisted} of {seconds} fragments were persisted");
    Ok(())
}

/// For each fragment, the time from its last frame until its closing tags arrive.
fn watch(mut media: Request, finished: Receiver<Instant>) -> Result<Vec<Duration>> {
    let is_closing = |chunk: &[u8]| chunk.len() < 400 && String::from_utf8_lossy(chunk).contains("CONTINUATION_TOKEN");
    let latency = |sent: Instant| {
        while !is_closing(&media.read_chunk()?.context("the response ended")?) {}
        Ok(sent.elapsed())
    };
    finished.into_iter().map(latency).collect()
}

impl Bench {
    /// One node with the default `memory.limit`. `readers` of the cameras have a live reader.
    fn video(&mut self, variant: Variant, readers: u32) -> Result<()> {
        if variant != Variant::Millrace {
            return Ok(());
        }
        let (port, seconds) = (free_port()?, (SECONDS * self.options.scale).ceil() as u64);
        let broker = self.with_aws_listener(variant, port)?;
        proc::wait_for("the listener", Duration::from_secs(60), || {
            Ok(Request::call(port, "/listStreams", &json!({})).ok())
        })?;
        let names = Vec::from_iter((0..CAMERAS).map(|number| format!("camera-{number}")));
        for name in &names {
            Request::call(port, "/createStream", &json!({"StreamName": name, "DataRetentionInHours": 1}))?;
        }
        let mut connections = Vec::new();
        for (number, name) in (0..).zip(&names) {
            let now = json!({"StreamName": name, "StartSelector": {"StartSelectorType": "NOW"}});
            let media =
                (number % (CAMERAS / readers) == 0).then(|| Request::call(port, "/getMedia", &now)).transpose()?;
            connections.push((number, Request::put_media(port, name)?, media));
        }
        let (meter, start, mut latencies) = (Meter::start(&broker)?, Instant::now(), Histogram::<u64>::new(3)?);
        let mut threads = Vec::new();
        for (number, upload, media) in connections {
            let ((sender, finished), start) = (mpsc::channel(), start + Duration::from_secs(1) * number / CAMERAS);
            threads.push(std::thread::spawn(move || film(upload, start, seconds, &sender).map(|()| Vec::new())));
            threads.extend(media.map(|media| std::thread::spawn(move || watch(media, finished))));
        }
        for thread in threads {
            for latency in thread.join().map_err(|_| anyhow!("a client panicked"))?? {
                latencies += latency.as_micros() as u64;
            }
        }
        let (used, row) = (meter.stop()?, format!("{CAMERAS} cameras at 2 Mbit/s, {readers} live readers"));
        self.flag_noise(&row, variant, &used);
        self.add(&format!("{row}, broker cores"), variant, used.cpu / seconds as f64);
        self.add(
            &format!("{row}, peak RSS MiB"),
            variant,
            proc::peak_rss_bytes(broker.pid())? as f64 / f64::from(1 << 20),
        );
        for (name, quantile) in [("p50", 0.5), ("p99", 0.99)] {
            let milliseconds = latencies.value_at_quantile(quantile) as f64 / 1000.0;
            self.add(&format!("{row}, fragment to reader, {name} ms"), variant, milliseconds);
        }
        broker.stop().map(drop)
    }
}
