#!/usr/bin/env bash
# Installs the clients, then runs the client matrix without a network: run.sh [--record] [EVENT…]
set -euo pipefail
MILLRACE_BIN=$(realpath -m "${MILLRACE_BIN:-$(dirname "$0")/../../target/debug}")
cd "$(dirname "$0")/../.."
. tools/lib.sh
. tests/suites/lib.sh

export KAFKA_LIBS=$CACHE/kafka-4.3.1/libs

# kafka_ready CACHE/kafka-VERSION/libs: the same jars as `release_jars` in tests/src/harness/kafka.rs.
kafka_ready() (
  release=${1%/libs}
  version=${release##*-}
  [ ! -e "$1/kafka-tools-$version.jar" ] || exit 0
  lock maven
  [ ! -e "$1/kafka-tools-$version.jar" ] || exit 0
  fetch mvn -q -f tests/conformance/pom.xml dependency:copy-dependencies \
    -Dkafka.version="$version" -DoutputDirectory="$1.part" >&2
  mv -T "$1.part" "$1"
)

python_ready
node_ready
kafka_ready "$LIBS"
if [[ " $* " == *" --record "* ]]; then kafka_ready "$KAFKA_LIBS"; fi

export MATRIX_BUILD=$PWD/target/matrix
jars=("$LIBS"/{kafka-clients,slf4j-api}-*.jar)
CLASSPATH=$MATRIX_BUILD$(printf ':%s' "${jars[@]}")
export CLASSPATH MILLRACE_BIN PYTHONPATH=$PWD/tests/suites/python PYTHONDONTWRITEBYTECODE=1
fetch go -C tests/matrix/drivers/go mod download
go -C tests/matrix/drivers/go build -buildvcs=false -o "$MATRIX_BUILD/go-driver" .
javac -J-XX:TieredStopAtLevel=1 -proc:none -d "$MATRIX_BUILD" tests/matrix/drivers/java/Driver.java

# In memory where there is room, as for the other tests. tests/sweep.sh knows this name.
parent=${TMPDIR:-/tmp}
if (($(df -BG --output=avail /dev/shm | tr -dc 0-9) >= 2)); then parent=/dev/shm; fi
MATRIX_DATA=$(mktemp -d "${MILLRACE_TEST_DIR:-$parent}/millrace-test-$$-matrix.XXXX")
export MATRIX_DATA
trap 'rm -rf "$MATRIX_DATA"' EXIT

# The brokers and the drivers end with the PID namespace.
isolated=(unshare --net --pid --mount-proc --fork --kill-child)
[ "$(id -u)" = 0 ] || isolated+=(--map-root-user)
"${isolated[@]}" sh -c 'ip link set lo up && exec "$@"' sh "$PYTHON" tests/matrix/matrix.py "$@"
