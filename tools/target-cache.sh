#!/usr/bin/env bash
# Shares compiled dependencies between clones: target-cache.sh restore|save debug|release.
# Cargo checks every restored artifact's fingerprint. Workspace crates are never cached: Cargo compares their
# modification times, which say nothing about another clone's sources.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

target=target/$2
saved=$cache/dependencies-$2
lock dependencies

case $1 in
  restore)
    [[ -d $saved && ! -d $target ]] || exit 0
    mkdir -p target
    rm -rf "$target.part"
    cp -a "$saved" "$target.part"
    rm "$target.part/key"
    mv "$target.part" "$target"
    ;;
  save)
    key=$({ rustc -V; cat Cargo.lock Cargo.toml .cargo/*.toml; grep -h features {*,*/*}/Cargo.toml; } | cksum)
    [ "$key" != "$(cat "$saved/key" 2> /dev/null)" ] || exit 0
    rm -rf "$saved.part"
    mkdir "$saved.part"
    part=$(realpath "$saved.part")
    (cd "$target" && find .fingerprint/* build/* deps/lib* -maxdepth 0 ! -name '*millrace*' -exec cp -a --parents -t "$part" {} +)
    echo "$key" > "$part/key"
    rm -rf "$saved"
    mv "$part" "$saved"
    ;;
  *) die "usage: target-cache.sh restore|save debug|release" ;;
esac
