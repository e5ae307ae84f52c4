# shellcheck shell=bash
# The Debian package on a machine with systemd, which is a container: installed, started, upgraded, removed, purged.

on() { docker exec "$project-machine" "$@"; }
is_up() { on systemctl is-active millrace && on millrace api-versions; }

built() {
  debs=$work/debs
  mkdir "$debs"
  bash docker/debian/build.sh "$debs/old.deb" 0.0.1
  bash docker/debian/build.sh "$debs/new.deb"
}

# A machine that has just started: the base image that `base.sh` makes is one.
machine() {
  docker image inspect millrace-base > /dev/null 2>&1 || bash docker/base.sh
  run_one machine --cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt apparmor=unconfined \
    --cgroupns host -v /sys/fs/cgroup:/sys/fs/cgroup --tmpfs /run --tmpfs /run/lock -v "$work/debs:/debs:ro" \
    millrace-base /lib/systemd/systemd
  wait_for 30 on systemctl list-units
}

installed() {
  on dpkg -i /debs/old.deb
  wait_for 30 is_up
  on millrace topic create orders --partitions 1
  on sh -c 'echo hello | millrace produce orders'
  [ "$(on timeout 60 millrace consume orders)" = hello ]
  on grep 'Fast CRC32 supported: Supported' /var/lib/millrace/data/store/db/LOG
  [ "$(on stat -c '%U %a' /etc/millrace/server.properties)" = "root 640" ]
  on systemd-analyze verify --man=no millrace.service
  on test -s /usr/share/man/man1/millrace.1.gz
  on test -s /usr/share/bash-completion/completions/millrace
}

has_line() { on timeout 60 millrace consume orders | grep -x "$1"; }

agent() {
  not on systemctl is-active millrace-agent
  on systemd-analyze verify --man=no millrace-agent.service
  on sh -c 'echo logged > /var/log/app.log && chown root:adm /var/log/app.log && chmod 640 /var/log/app.log'
  on sh -c 'echo "$0" > /etc/millrace/agent.json' \
    '{"flows": [{"filePattern": "/var/log/app.log", "topic": "orders", "initialPosition": "START_OF_FILE"}]}'
  on systemctl enable --now millrace-agent
  wait_for 30 has_line logged || { on journalctl -u millrace-agent -t millrace -o cat; false; }
  on test -s /var/lib/millrace-agent/agent-checkpoints
  on rm /etc/millrace/agent.json
  on systemctl stop millrace-agent
}

upgraded() {
  local before
  before=$(on systemctl show -p MainPID millrace)
  on dpkg -i /debs/new.deb
  wait_for 30 is_up
  [ "$(on systemctl show -p MainPID millrace)" != "$before" ]
  [ "$(on millrace topic list -o name)" = orders ]
}

removed() {
  on dpkg -r millrace
  not on systemctl is-active millrace
  on test -d /var/lib/millrace/data
  on dpkg -P millrace
  not on test -e /var/lib/millrace
  not on test -e /var/lib/millrace-agent
  not on test -e /etc/millrace
  not on id millrace
}

package_tests() {
  check docker.package.built built
  check docker.package.machine machine
  check docker.package.installed installed
  check docker.package.agent agent
  check docker.package.upgraded upgraded
  check docker.package.removed removed
}
