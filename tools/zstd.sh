#!/usr/bin/env bash
# Points the quick build at conda-forge's static zstd, if that has the version in Cargo.lock. Otherwise, and with
# ROCKSDB=source, Cargo compiles zstd.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

version=$(sed -n '/^name = "zstd-sys"/{n;s/.*+zstd\.\(.*\)"/\1/p}' Cargo.lock)
config=.cargo/zstd.toml

lock install
if [ -z "${ROCKSDB:-}" ] && grep -q "^zstd-static $version " tools/conda.lock && zstd=$(conda_package zstd-static); then
  cat > "$config" << EOF
[target.x86_64-unknown-linux-gnu.zstd]
rustc-link-lib = ["static=zstd"]
rustc-link-search = ['''native=$(realpath "$zstd/lib")''']
EOF
else
  rm -f "$config"
fi
