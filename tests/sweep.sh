#!/usr/bin/env bash
# Removes what test processes that were killed left behind: containers, brokers, managers and their workloads,
# mounts, folders, network namespaces and cables.
# Names tell whose they are, `millrace-test-PID-…` and `millrace-PIDx…`; what belongs to a process that lives stays.
gone() { [[ $1 =~ ^[0-9]+$ ]] && [ ! -e "/proc/$1" ]; }

# remove COMMAND…: for each name on standard input whose process is gone.
remove() {
  local name pid
  while read -r name; do
    pid=${name#millrace-test-}
    if gone "${pid%%[-_]*}"; then "$@" "$name"; fi
  done
}
# Before the folders, which containers use.
if docker info > /dev/null 2>&1; then
  docker container ls -a --format '{{.Names}}' | remove docker container rm -fv
  docker network ls --format '{{.Name}}' | remove docker network rm
  docker volume ls --format '{{.Name}}' | remove docker volume rm
  docker image ls --format '{{.Repository}}' | remove docker image rm -f
fi > /dev/null

for dir in "${MILLRACE_TEST_DIR:-${TMPDIR:-/tmp}}"/millrace-test-* /dev/shm/millrace-test-*; do
  pid=${dir##*/millrace-test-}
  gone "${pid%%-*}" || continue
  # Managers come first, because they restart the others. Connect workers and Flink name no path, but work in the folder.
  for process in $(pgrep -x millrace) $(pgrep -x java); do
    if [[ $(readlink "/proc/$process/cwd")/ == "$dir"/* ]]; then kill -9 "$process"; fi
  done
  # The path of its data stands in the command line of a broker.
  for broker in $(pgrep -f -- "$dir/"); do kill -9 "$broker"; done
  awk -v dir="$dir/" 'index($2, dir) == 1 { print $2 }' /proc/mounts | xargs -r -n1 umount -l
  rm -rf "$dir"
done

command -v ip > /dev/null || exit 0
for space in $(ip netns list 2> /dev/null | awk '/^millrace-/ { print $1 }'); do
  pid=${space#millrace-}
  gone "${pid%%x*}" || continue
  for process in $(ip netns pids "$space"); do kill -9 "$process"; done
  ip netns del "$space"
done
for cable in /sys/class/net/m[bv]*; do
  cable=${cable##*/}
  pid=${cable#m[bv]}
  if gone "${pid%%x*}"; then ip link del "$cable"; fi
done
exit 0
