//! Gives RocksDB hardware CRC32C, however its archive was built.
//!
//! RocksDB selects its CRC32C implementation at compile time. conda-forge's archive has the software one, and so does
//! a source build without `.cargo/config.toml`, such as `cargo install --git`. This script compiles that one source
//! file with the CPU flags. The linker sees it first and never extracts the archive's copy.

#[cfg(not(target_os = "linux"))]
compile_error!("Millrace runs only on Linux. Build and run its container image: docs/docker.md");

use std::env;
use std::path::Path;

fn main() -> Result<(), env::VarError> {
    println!("cargo::rerun-if-changed=build.rs");
    let rocksdb = Path::new(&env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?).join("rocksdb");
    let mut build = cc::Build::new();
    match env::var("CARGO_CFG_TARGET_ARCH")?.as_str() {
        "x86_64" => build.flag("-msse4.2").flag("-mpclmul"),
        "aarch64" => build.flag("-march=armv8-a+crc+crypto").file(rocksdb.join("util/crc32c_arm64.cc")),
        _ => return Ok(()),
    };

    for name in ["NDEBUG", "OS_LINUX", "ROCKSDB_PLATFORM_POSIX", "ROCKSDB_AUXV_GETAUXVAL_PRESENT"] {
        build.define(name, None);
    }

    build
        .cpp(true)
        // librocksdb-sys links the C++ library, after RocksDB.
        .cpp_link_stdlib(None)
        .std("c++20")
        .opt_level(2)
        .debug(false)
        .warnings(false)
        .includes([&rocksdb, &rocksdb.join("include")])
        .file(rocksdb.join("util/crc32c.cc"))
        .link_lib_modifier("+whole-archive")
        .compile("rocksdb_crc32c");

    Ok(())
}
