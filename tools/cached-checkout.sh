#!/usr/bin/env bash
# Copies this checkout into the cache, and runs a command there: cached-checkout.sh COMMAND…
#
# The copy keeps its path and its `target` from run to run. rsync compares contents, and gives a changed file the current
# time. Cargo therefore sees an edit, whatever the times in this checkout are, and compiles incrementally.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

[ $# -gt 0 ] || die "usage: cached-checkout.sh COMMAND…"
has rsync || apt_install rsync
copy=$cache/checkout
lock checkout

mkdir -p "$copy/target"
rsync --recursive --links --perms --checksum --delete --force --exclude=/target ./ "$copy"
cd "$copy"
# Only Cargo's intermediate files stay. It links the programs again, unless their package is gone.
find target -mindepth 1 -maxdepth 1 ! -name debug ! -name release ! -name doc -exec rm -rf {} +
find target -mindepth 2 -maxdepth 2 -type f -perm -u+x -delete

# A server that the command leaves running must not hold the lock.
"$@" 9>&-
