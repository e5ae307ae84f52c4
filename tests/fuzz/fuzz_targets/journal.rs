//! Journal segments and sync marks, as `millrace storage` reads them from a damaged directory: no panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| millrace_store::fuzz_segment(bytes));
