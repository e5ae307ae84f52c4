//! Decodes frames into images with ffmpeg, in a process of its own with limited resources.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use millrace_aws::Error;
use millrace_http::{Holder, Worker, Workers};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::time::timeout;

use crate::matroska::{ClusterCollector, Parser};

const MAX_PROCESSES: usize = 2;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);
const RUN_TIMEOUT: Duration = Duration::from_secs(30);
/// Address space and file sizes in bytes, and CPU time in seconds.
const LIMITS: [(Resource, u64); 4] =
    [(Resource::As, 2 << 30), (Resource::Cpu, 20), (Resource::Fsize, 0), (Resource::Core, 0)];
/// The input can reach no file, no network and no other demuxer or decoder.
const INPUT_ARGUMENTS: &str = "-nostdin -loglevel quiet -threads 1 -filter_threads 1 -copyts -protocol_whitelist pipe \
    -codec_whitelist h264,hevc -max_pixels 36000000 -f matroska -i pipe:0 -map 0:v:0";
const OUTPUT_ARGUMENTS: &str = "-fps_mode passthrough -threads 1 -cluster_size_limit 1 -f matroska pipe:1";

#[derive(Debug, Clone, Copy)]
pub struct ImageFormat {
    /// From 1 to 100. `None` selects PNG.
    pub jpeg_quality: Option<u32>,
    pub width: Option<u32>,
    pub height: Option<u32>,
}

pub struct Decoder {
    program: PathBuf,
    slots: Workers,
}

/// The right to run one process at a time.
pub struct Slot<'a> {
    program: &'a PathBuf,
    _permit: Worker,
}

/// The images of one run, in the order of their timestamps.
pub struct Decoded {
    pub images: Vec<Bytes>,
    /// Further images exceeded the size limit.
    pub is_truncated: bool,
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

impl Decoder {
    pub fn new(program: PathBuf) -> Decoder {
        Decoder { program, slots: Workers::new(MAX_PROCESSES) }
    }

    pub async fn slot(&self, holder: &Holder) -> Result<Slot<'_>, Error> {
        let busy = format!("This broker serves {MAX_PROCESSES} GetImages requests at a time; retry.");
        let permit = timeout(QUEUE_TIMEOUT, self.slots.acquire(&holder.caller)).await.ok();
        Ok(Slot {
            program: &self.program,
            _permit: permit.ok_or_else(|| Error::new("ClientLimitExceededException", busy))?,
        })
    }
}

impl Slot<'_> {
    /// Converts the frames of the Matroska stream `input` that have the ascending `timestamps_ns`. Frames that cannot be
    /// decoded are missing from the result.
    pub async fn decode(
        &self,
        input: impl Stream<Item = Result<Bytes, Error>>,
        timestamps_ns: &[i64],
        format: ImageFormat,
        max_bytes: usize,
    ) -> Result<Decoded, Error> {
        let (_process, mut stdin, stdout) = self.spawn(timestamps_ns, format).map_err(|error| {
            let why = format!("GetImages cannot run {}: {error}.", self.program.display());
            Error::new(
                "UnsupportedOperationException",
                why + " Install ffmpeg 5.1 or later, or set aws.video.ffmpeg.path.",
            )
        })?;

        let write = async move {
            let mut input = std::pin::pin!(input);
            // ffmpeg exits once it has all frames.
            while let Some(bytes) = input.next().await
                && stdin.write_all(&bytes?).await.is_ok()
            {}
            drop(stdin);
            std::future::pending::<Result<(), Error>>().await
        };

        let mut stdout = stdout.take(max_bytes as u64);
        let mut output = BytesMut::new();
        let read = async { while stdout.read_buf(&mut output).await.is_ok_and(|read| read > 0) {} };
        tokio::select! {
            failed = write => failed?,
            _ = timeout(RUN_TIMEOUT, read) => {}
        }
        Ok(Decoded { is_truncated: output.len() == max_bytes, images: frames(&output) })
    }

    fn spawn(
        &self,
        timestamps_ns: &[i64],
        format: ImageFormat,
    ) -> std::io::Result<(Process, pipe::Sender, pipe::Receiver)> {
        let is_at = |ns: &i64| format!("lt(abs(t-({:.6})),0.0004)", *ns as f64 / 1e9);
        let mut filter =
            format!("select='{}',setpts=N/TB", timestamps_ns.iter().map(is_at).collect::<Vec<_>>().join("+"));
        if let Some(height) = format.height {
            filter += &format!(",scale={}:{height}", format.width.map_or(-1, i64::from));
        }

        // ffmpeg's scale runs from 2, the best, to 31.
        let codec =
            format.jpeg_quality.map_or("png".to_owned(), |quality| format!("mjpeg -q:v {}", 31 - quality * 29 / 100));
        let mut command = Command::new(self.program);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.args(INPUT_ARGUMENTS.split_whitespace()).args(["-vf", &filter, "-c:v"]).args(codec.split(' '));
        command.args(["-frames:v", &timestamps_ns.len().to_string()]).args(OUTPUT_ARGUMENTS.split(' '));

        let mut process = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?);
        // The limits are in place before the process gets any input.
        for (resource, limit) in LIMITS {
            let limit = rustix::process::getrlimit(resource).maximum.unwrap_or(u64::MAX).min(limit);
            prlimit(
                Some(Pid::from_child(&process.0)),
                resource,
                Rlimit { current: Some(limit), maximum: Some(limit) },
            )?;
        }

        let (stdin, stdout) =
            process.0.stdin.take().zip(process.0.stdout.take()).ok_or(std::io::ErrorKind::BrokenPipe)?;
        Ok((process, pipe::Sender::from_owned_fd(stdin.into())?, pipe::Receiver::from_owned_fd(stdout.into())?))
    }
}

/// The complete frames of a Matroska stream that may be truncated.
fn frames(output: &[u8]) -> Vec<Bytes> {
    let mut parser = Parser::default();
    let mut reader = ClusterCollector::default();
    let mut frames = Vec::new();
    parser.push(output);
    while let Ok(Some(event)) = parser.next_event() {
        frames.extend(
            reader.add(event).ok().flatten().into_iter().flat_map(|cluster| cluster.frames).map(|frame| frame.data),
        );
    }
    frames
}
