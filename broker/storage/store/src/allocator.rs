//! jemalloc options for programs that use it for both Rust and RocksDB. jemalloc reads this symbol before `main`, so
//! they cannot be set later.
//!
//! There are few arenas, because few threads are busy and each arena keeps its own free pages. A background thread
//! returns freed memory to the system within a second.

/// NUL-terminated; see TUNING in `man 3 jemalloc`.
const OPTIONS: &[u8] = b"background_thread:true,narenas:4,dirty_decay_ms:1000,muzzy_decay_ms:0,lg_tcache_max:15\0";

/// What jemalloc declares as `const char *malloc_conf`.
#[repr(transparent)]
pub struct MallocConf(*const u8);

// SAFETY: it points to constant bytes.
unsafe impl Sync for MallocConf {}

// SAFETY: the only definition of jemalloc's weak symbol, with the type that it declares.
#[unsafe(export_name = "malloc_conf")]
pub static MALLOC_CONF: MallocConf = MallocConf(OPTIONS.as_ptr());

/// The allocator's options. Calling this links them into the program.
pub fn allocator_options() -> &'static str {
    let conf = std::hint::black_box(&MALLOC_CONF);
    debug_assert!(!conf.0.is_null());
    std::str::from_utf8(OPTIONS).unwrap_or_default().trim_end_matches('\0')
}
