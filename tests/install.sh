#!/usr/bin/env bash
# Installs the committed tree with `cargo install --git`, outside the checkout and so without its Cargo configuration.
# That compiles RocksDB from source, unless ROCKSDB_LIB_DIR and ROCKSDB_STATIC are set.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
. tests/docker/lib.sh
repository=$PWD
work=$(mktemp -d -t "millrace-test-$$-XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work" || exit

round_trip() {
  local address
  bin/millrace-broker --override listeners=PLAINTEXT://127.0.0.1:0 --override http.listeners= \
    --override "log.dirs=$work/data" > broker.log &
  trap 'kill $!; wait' EXIT
  wait_for 60 grep ready: broker.log
  address=$(sed -n 's/.* ready: \([^ ]*\) .*/\1/p' broker.log)
  bin/millrace -b "$address" topic create greetings
  echo hello | bin/millrace -b "$address" produce greetings
  [ "$(bin/millrace -b "$address" consume greetings)" = hello ]
}

check install.cargo cargo install --locked --git "file://$repository" --root . --target-dir "$work/target" \
  millrace-broker millrace-cli
check install.round_trip round_trip
check install.hardware_crc grep 'Fast CRC32 supported: Supported' data/store/db/LOG
not grep -q $'\tfail\t' results
