#!/usr/bin/env bash
# Images, compose files, the Debian package and the chart, with a real Docker engine: run.sh [image] [others]
# [testcontainers] [cluster] [walk] [package] [chart] [smoke] [newcomer].
# Starts an engine if none runs, and skips where there can be none.
# Uses the binaries in MILLRACE_BIN, or the release build.
set -uo pipefail
cd "$(dirname "$0")/../.."
# `sweep.sh` knows the name.
project=millrace-test-$$
work=${MILLRACE_TEST_DIR:-${TMPDIR:-/tmp}}/$project-docker
mkdir -p "$work"
image=$project-broker
. tests/docker/engine.sh
. tests/docker/lib.sh
. tests/docker/image.sh
. tests/docker/other_images.sh
. tests/docker/testcontainers.sh
. tests/docker/cluster.sh
. tests/docker/walk.sh
. tests/docker/package.sh
. tests/docker/chart.sh
. tests/docker/newcomer.sh

clean() {
  docker ps -aq --filter "label=$project" | xargs -r docker rm -fv
  COMPOSE_FILE=docker/compose.yml compose --profile more down --volumes --timeout 1
  # The newest first: others are made of the older ones.
  docker images -q "$project-*" | awk '!seen[$0]++' | xargs -r docker rmi -f
}
end() {
  clean > /dev/null 2>&1
  stop_engine
  [ -n "${KEEP-}" ] && echo "kept: $work" >&2 || rm -rf "$work"
}

base_image() {
  no_engine="only root can build the base image; run 'docker pull debian:bookworm-slim'"
  [ "$(id -u)" = 0 ] || docker image inspect debian:bookworm-slim > /dev/null 2>&1 || docker image inspect millrace-base > /dev/null 2>&1
}

if ! engine || ! base_image; then
  if [ -n "${CI:-}" ]; then say docker fail "$no_engine"; else say docker skip "$no_engine"; fi
  rm -rf "$work"
  [ -z "${CI:-}" ]
  exit
fi
trap end EXIT
trap 'exit 130' INT TERM

# Builds what is tested, and the tools beside it.
prepare() {
  bash docker/build.sh "$image"
  pack "$project-tools" kcat prometheus
}

# Without the package, which needs a container that runs systemd.
parts=${*:-image others testcontainers cluster walk chart}
[ "$parts" = newcomer ] || check docker.build prepare
for part in $parts; do "${part}_tests"; done
passed=$(grep -c "$(printf '\tpass\t')" "$work/results")
failed=$(grep -c "$(printf '\tfail\t')" "$work/results")
echo "docker: $passed passed, $failed failed, 0 skipped"
[ "$failed" = 0 ]
