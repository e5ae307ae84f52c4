//! `millrace video frames`.

use std::io::{self, IsTerminal};

use clap::Args;
use millrace_video::matroska::Cluster;
use ring::digest::{SHA256, digest};
use serde::Serialize;

use super::RECORDED;
use super::fragments::{Range, Tags};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Format, Silent, emit};
use crate::text::visible;
use crate::timestamp::time;

const HEADING: &str = "FRAGMENT             PRODUCER TIME             TRACK  KEY     BYTES  SHA-256\n";

/// Print one line for each frame of a video stream, in decoding order.
#[derive(Debug, Args)]
pub struct Frames {
    #[command(flatten)]
    range: Range,
}

#[derive(Serialize)]
struct Line<'a> {
    fragment: &'a str,
    /// The producer's time of the frame, in milliseconds since 1970.
    timestamp: i64,
    track: u64,
    codec: &'a str,
    keyframe: bool,
    bytes: usize,
    sha256: String,
}

impl Line<'_> {
    fn render(&self, format: Format) -> String {
        let Line { fragment, timestamp, track, keyframe, bytes, sha256, .. } = self;
        let json = || serde_json::to_string(self).unwrap_or_default();
        match format {
            Format::Json => json() + "\n",
            Format::Yaml => format!("- {}\n", json()),
            Format::Name => format!("{sha256}\n"),
            Format::Table | Format::Wide => {
                let fragment = visible((*fragment).to_owned());
                let key = if *keyframe { "yes" } else { "no" };
                format!("{fragment:19}  {:24}  {track:5}  {key:3}  {bytes:8}  {sha256}\n", time(*timestamp))
            }
        }
    }
}

impl Subcommand for Frames {
    type Output = Silent;

    const EXAMPLES: &'static [Example] = &[
        example("millrace video frames door").given(RECORDED).on(Stage::Video),
        example("millrace video frames door --from 1m -o json").given(RECORDED).on(Stage::Video),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Silent, Error> {
        let format = cx.format();
        let mut heading = matches!(format, Format::Table | Format::Wide).then_some(HEADING);
        let print = |tags: &Tags, cluster: Cluster| {
            let mut text = heading.take().unwrap_or_default().to_owned();
            for frame in &cluster.frames {
                let track = &cluster.header.tracks[frame.track];
                let line = Line {
                    fragment: &tags.number,
                    timestamp: tags.producer_ms + (frame.timestamp_ns - cluster.timestamp_ns) / 1_000_000,
                    track: track.number,
                    codec: &track.codec,
                    keyframe: frame.is_keyframe,
                    bytes: frame.data.len(),
                    sha256: digest(&SHA256, &frame.data).as_ref().iter().map(|byte| format!("{byte:02x}")).collect(),
                };
                text += &line.render(format);
            }

            emit(text.as_bytes())
        };

        self.range.read(!io::stdout().is_terminal(), print).await.map(|()| Silent)
    }
}
