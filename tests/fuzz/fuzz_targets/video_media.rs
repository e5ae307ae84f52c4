//! A PutMedia upload, its fragments as MP4 and as Matroska, and the master key file.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;
use millrace_video::fuzzing;

fuzz_target!(init: seeds::write(fuzzing::seeds()), |input: &[u8]| fuzzing::check(input));
