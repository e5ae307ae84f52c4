#!/usr/bin/env bash
# Points the quick build at conda-forge's static zstd, if RocksDB is conda-forge's too and the version is that of
# Cargo.lock. Otherwise Cargo compiles zstd.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

version=$(sed -n '/^name = "zstd-sys"/{n;s/.*+zstd\.\(.*\)"/\1/p}' Cargo.lock)
config=.cargo/zstd.toml

lock install
if [ -z "${ROCKSDB_LIB_DIR:-}" ] && grep -qs -e -prebuilt- .cargo/rocksdb.toml &&
  grep -q "^zstd-static $version " tools/conda.lock && zstd=$(conda_package zstd-static); then
  cat > "$config" << EOF
[target.x86_64-unknown-linux-gnu.zstd]
rustc-link-lib = ["static=zstd"]
rustc-link-search = ['''native=$(realpath "$zstd/lib")''']
EOF
else
  rm -f "$config"
fi
