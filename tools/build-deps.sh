#!/usr/bin/env bash
# Checks the platform and Rust, then installs the packages that the build lacks.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

[ "$(uname -s)" = Linux ] ||
  die "Millrace runs only on Linux, and this is $(uname -s). Build and run its container image: docs/docker.md"

minimum=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
if ! has cargo || ! version=$(rustc -V 2> /dev/null | cut -d ' ' -f 2); then
  [ -z "${SUDO_USER:-}" ] || echo "If $SUDO_USER has Rust, run make without sudo: it calls sudo for packages." >&2
  die "Rust $minimum or newer is required, and none was found. Install it with rustup: https://rustup.rs"
fi
printf '%s\n' "$minimum" "$version" | sort -V -C ||
  die "Rust $minimum or newer is required, and this is $version. Run 'rustup update stable', or see https://rustup.rs"

has_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] || compgen -G '/usr/lib/llvm*/lib*/libclang.so*' || compgen -G '/usr/lib*/libclang.so*'
} > /dev/null

missing=()
has g++ || missing+=(g++)
has_libclang || missing+=(libclang-dev)
[ -s /etc/ssl/certs/ca-certificates.crt ] || ! has apt-get || missing+=(ca-certificates)
# The conda client that downloads RocksDB is a Python package.
[ "${ROCKSDB:-}" = source ] || python3 -c 'import ensurepip' 2> /dev/null || missing+=(python3-venv)
apt_install "${missing[@]}"
