#!/usr/bin/env bash
# Copies this checkout into the cache, and runs a command there: cached-checkout.sh COMMAND…
#
# The copy keeps its path and its `target` from run to run. rsync compares contents, and gives a changed file the current
# time. Cargo therefore sees an edit, whatever the times in this checkout are, and compiles incrementally.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

[ $# -gt 0 ] || die "usage: cached-checkout.sh COMMAND…"
# A nested call would wait for its own lock.
[ "${MILLRACE_CACHED_CHECKOUT:-}" != "$(pwd -P)" ] || exec "$@"

cache=$(realpath -m "$cache")
[[ $cache/ != "$(pwd -P)"/* ]] || die "the cache $cache is inside the checkout; set MILLRACE_CACHE to a directory outside it"
has rsync || apt_install rsync
copy=$cache/checkout
export MILLRACE_CACHE=$cache MILLRACE_CACHED_CHECKOUT=$copy
# The copy's own `.git` does not tell Cargo that it now comes from another worktree.
if [ -z "${MILLRACE_COMMIT:-}" ] && git ls-files --error-unmatch Cargo.toml > /dev/null 2>&1; then
  MILLRACE_COMMIT=$(git rev-parse HEAD)
  export MILLRACE_COMMIT
fi

# The command inherits the lock, and holds it for as long as it runs.
lock checkout
mkdir -p "$copy/target"
rsync --recursive --copy-links --perms --checksum --delete --force \
  --exclude={/target,/millrace-data,/millrace-cluster,node_modules,.venv} ./ "$copy"
cd "$copy"

# Only Cargo's intermediate files stay. It links the programs again, unless their package is gone. It creates `tmp` only
# when it compiles an integration test.
find target -mindepth 1 -maxdepth 1 ! -name debug ! -name release ! -name doc -exec rm -rf {} +
find target -mindepth 2 -maxdepth 2 -type f -perm -u+x -delete
mkdir target/tmp
exec "$@"
