//! Small Matroska streams for tests and for the fuzzer's corpus.

use super::ebml::{self, write};

/// Tracks 1 (H.264) and 2 (AAC).
pub fn header() -> Vec<u8> {
    let track = |number: u8, codec: &str, private: &[u8]| {
        let fields =
            [write(0xD7, &[number]), write(0x83, &[number]), write(0x86, codec.as_bytes()), write(0x63A2, private)];
        write(0xAE, &fields.concat())
    };
    let video = track(1, "V_MPEG4/ISO/AVC", &[1, 66, 0, 30, 0xFF, 0xE1, 0, 1, 0x67, 1, 0, 1, 0x68]);
    let tracks = write(ebml::TRACKS, &[video, track(2, "A_AAC", &[0x11, 0x90])].concat());
    [write(ebml::EBML, &write(0x4282, b"matroska")), ebml::SEGMENT_START.to_vec(), write(ebml::INFO, &[]), tracks]
        .concat()
}

/// A keyframe, a frame in a BlockGroup, and a block with each kind of lacing.
pub fn cluster(timestamp_ms: u8, has_size: bool) -> Vec<u8> {
    let group = [write(ebml::BLOCK, b"\x81\x00\x28\x00delta"), write(ebml::REFERENCE_BLOCK, &[0xD8])].concat();
    let children = [
        write(ebml::TIMESTAMP, &[timestamp_ms]),
        write(ebml::SIMPLE_BLOCK, b"\x81\x00\x00\x80key"),
        write(ebml::BLOCK_GROUP, &group),
        write(ebml::SIMPLE_BLOCK, b"\x82\x00\x00\x82\x01\x01abb"),
        write(ebml::SIMPLE_BLOCK, b"\x82\x00\x10\x84\x01ccdd"),
        write(ebml::SIMPLE_BLOCK, b"\x82\x00\x20\x86\x02\x82\xBEeefggg"),
    ];

    if has_size {
        write(ebml::CLUSTER, &children.concat())
    } else {
        [&ebml::CLUSTER.to_be_bytes()[..], &[0xFF], &children.concat()].concat()
    }
}
