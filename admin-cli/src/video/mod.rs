//! `millrace video`.

mod endpoint;
mod fragments;
mod frames;
mod get;
mod put;
mod regroup;

use crate::command::command_group;

command_group! {
    /// Send and read Kinesis video streams.
    Video {
        Put(put::Put),
        Get(get::Get),
        Frames(frames::Frames),
    }
}

/// Example set-up: a file, and a stream with its content.
const RECORDED: &[&str] = &[
    "ffmpeg -v error -y -f lavfi -i testsrc=duration=2:size=64x48 -c:v libx264 -g 25 door.mkv",
    "millrace video put door door.mkv --create",
];
