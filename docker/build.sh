#!/usr/bin/env bash
# Makes the image `millrace` from the programs in target/release: build.sh [NAME]. BASE names a Debian 12 image; without it
# one that is there is taken, or made of Debian's packages. Nothing is pulled.
set -euo pipefail
cd "$(dirname "$0")/.."
. docker/client.sh
. tools/packaging.sh
name=${1:-millrace}
base=${BASE:-}
for there in debian:bookworm-slim millrace-base; do
  [ -n "$base" ] || ! docker image inspect "$there" > /dev/null 2>&1 || base=$there
done
if [ -z "$base" ]; then
  base=millrace-base
  bash docker/base.sh "$base"
fi
rm -rf target/docker
mkdir -p target/docker
strip_programs "${MILLRACE_BIN:-target/release}" target/docker millrace-broker millrace
log=$(mktemp); trap 'rm -f "$log"' EXIT
DOCKER_BUILDKIT=1 docker build -f docker/Dockerfile --build-arg PROGRAMS=prebuilt --build-arg "BASE=$base" -t "$name" . \
  > "$log" 2>&1 || { tail -n 30 "$log" >&2; exit 1; }
docker image inspect -f "$name: {{.Size}} bytes, on $base" "$name"
