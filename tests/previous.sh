#!/usr/bin/env bash
# Builds the binaries of commit PREVIOUS into the cache, once and without optimization, and prints the broker's path.
set -euo pipefail
cd "$(dirname "$0")/.."
root=${MILLRACE_CACHE:-$HOME/.cache/millrace}
cache=$root/previous
commit=$(git rev-parse --verify --quiet "$PREVIOUS^{commit}") || {
  echo "PREVIOUS=$PREVIOUS is not in this clone; a shallow clone needs 'git fetch --unshallow'" >&2
  exit 1
}
mkdir -p "$cache/$commit"
built=$cache/$commit/millrace-broker
# Clones that share the cache build one after the other.
exec 9> "$cache/lock"
flock 9
if [ ! -x "$built" ]; then
  rm -rf "$cache/src"
  mkdir "$cache/src"
  # With the time of now: by the commit's, cargo would take what is older than its last build for built.
  git archive "$commit" | tar -x -m -C "$cache/src"
  # This clone's RocksDB archive fits if both commits use the same version.
  rocksdb() { grep -A 1 '^name = "librocksdb-sys"' "$1/Cargo.lock"; }
  config=()
  if [ -e .cargo/rocksdb.toml ] && [ "$(rocksdb .)" = "$(rocksdb "$cache/src")" ]; then
    config=(--config "$PWD/.cargo/rocksdb.toml")
  fi
  export CARGO_TARGET_DIR=$cache/target CARGO_PROFILE_RELEASE_DEBUG=0 EXTRA_CFLAGS=-g0
  export CARGO_PROFILE_RELEASE_OPT_LEVEL=0 MILLRACE_COMMIT=$commit
  (cd "$cache/src" && ${CARGO:-cargo} build "${config[@]}" --release -p millrace-broker -p millrace-cli >&2)
  cp "$cache"/target/release/millrace{,-controller} "$cache/$commit"
  cp "$cache/target/release/millrace-broker" "$built.part"
  mv "$built.part" "$built"
fi
echo "$built"
