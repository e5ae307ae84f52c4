//! `millrace video get`.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use millrace_video::matroska::{Cluster, Header, write_cluster};

use super::RECORDED;
use super::fragments::Range;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Silent, emit};
use crate::text::visible;

/// Write a video stream as one Matroska file.
#[derive(Debug, Args)]
pub struct Get {
    #[command(flatten)]
    range: Range,

    /// The file to write, or - for standard output
    #[arg(default_value = "-")]
    file: PathBuf,
}

/// Joins fragments into one Matroska segment for as long as their tracks stay the same.
#[derive(Default)]
struct Muxer {
    header: Option<Arc<Header>>,
    /// The previous cluster's own timestamp, and where its frames end in the output.
    previous_ns: i64,
    end_ns: i64,
    shift_ns: i64,
}

impl Muxer {
    fn add(&mut self, cluster: &Cluster) -> Vec<u8> {
        let is_new = |header: &Arc<Header>| {
            (header.scale_ns, &header.tracks) != (cluster.header.scale_ns, &cluster.header.tracks)
        };
        let mut bytes = Vec::new();

        if self.header.as_ref().is_none_or(is_new) {
            if self.header.is_some() {
                eprintln!("millrace: the tracks change, so a new Matroska segment begins; many players stop there");
            }
            *self = Muxer { header: Some(cluster.header.clone()), ..Muxer::default() };
            bytes = cluster.header.without_duration();
        } else if cluster.timestamp_ns <= self.previous_ns {
            // Another upload has restarted its timestamps.
            self.shift_ns = self.end_ns - cluster.frames.iter().map(|frame| frame.timestamp_ns).min().unwrap_or(0);
        }

        let frame_ns = |track: usize| cluster.header.tracks[track].fixed_frame_ns().unwrap_or(cluster.header.scale_ns);
        let ends = cluster.frames.iter().map(|frame| frame.timestamp_ns + frame_ns(frame.track) + self.shift_ns);
        self.end_ns = ends.fold(self.end_ns, i64::max);
        self.previous_ns = cluster.timestamp_ns;
        write_cluster(cluster.header.scale_ns, cluster.timestamp_ns, &cluster.blocks, self.shift_ns, &mut bytes);
        bytes
    }
}

impl Subcommand for Get {
    type Output = Silent;

    const EXAMPLES: &'static [Example] = &[
        example("millrace video get door copy.mkv").given(RECORDED).on(Stage::Video),
        example("millrace video get door --from 10m | ffmpeg -v error -y -i - -c copy recent.mp4")
            .given(RECORDED)
            .on(Stage::Video),
    ];

    async fn run(self, _: &mut Cx) -> Result<Silent, Error> {
        let is_stdout = self.file.as_os_str() == "-";
        if is_stdout && io::stdout().is_terminal() {
            return Err(Error::usage(
                "video cannot be written to a terminal",
                "Name a file, or pipe it into a player.",
            ));
        }

        let failed =
            |error: io::Error| Error::failed(visible(format!("cannot write {}: {error}", self.file.display())), "");
        let mut muxer = Muxer::default();
        let mut file = None;

        let write = |_: &_, cluster: Cluster| {
            let bytes = muxer.add(&cluster);
            // An existing file is replaced only once there is media.
            let file = match &mut file {
                _ if is_stdout => return emit(&bytes),
                Some(file) => file,
                None => file.insert(File::create(&self.file).map_err(failed)?),
            };
            file.write_all(&bytes).map(|()| true).map_err(failed)
        };

        self.range.read(true, write).await.map(|()| Silent)
    }
}
