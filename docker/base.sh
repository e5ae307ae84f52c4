#!/usr/bin/env bash
# Makes a base image of Debian's packages, for machines that can pull none: base.sh [NAME] [PACKAGE,…]. Needs root. What it made is kept
# in $MILLRACE_CACHE.
set -euo pipefail
here=$(dirname "$0")
. "$here/client.sh"
name=${1:-millrace-base}
release=bookworm
# What root.sh takes from it; and what makes it a machine, on which the Debian package is tried.
packages=${2:-busybox,ca-certificates,netcat-openbsd,openssl,adduser,systemd}
archive=${MILLRACE_CACHE:-$HOME/.cache/millrace}/base-$release-$(echo "$packages" | cksum | cut -d ' ' -f 1).tar

if [ ! -e "$archive" ]; then
  if ! command -v mmdebstrap > /dev/null; then
    export DEBIAN_FRONTEND=noninteractive
    bash "$here/../tests/retry.sh" apt-get update -q > /dev/null
    bash "$here/../tests/retry.sh" apt-get install -q -y --no-install-recommends mmdebstrap > /dev/null
  fi
  mkdir -p "$(dirname "$archive")"
  # The mirror that apt uses here; and memory instead of a disk, to which every package would be synced.
  mirror=$(apt-get indextargets --format '$(REPO_URI)' "Codename: $release" | head -n 1)
  if [ -w /dev/shm ]; then export TMPDIR=/dev/shm; fi
  bash "$here/../tests/retry.sh" mmdebstrap --quiet --variant=minbase --include="$packages" "$release" "$archive.new.tar" \
    ${mirror:+"$mirror"}
  mv "$archive.new.tar" "$archive"
fi
docker import "$archive" "$name" > /dev/null
echo "$name: made of Debian's packages"
