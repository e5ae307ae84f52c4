# shellcheck shell=bash
# docker/compose.yml as it stands: clients in a container and on this machine, while a broker is killed, another loses its
# network, all nodes get a new image one after the other, and everything is stopped and started again. Nothing that was
# acknowledged is lost.

# Everything but Grafana, whose image is made of no programs that are here.
up() { compose up -d --no-build {controller,broker}-{1,2,3} prometheus; }

# The container of a service; its name depends on who made it.
node() { docker ps -aqf "label=com.docker.compose.project=$project" -f "label=com.docker.compose.service=$1"; }

# How the user `admin` connects with kcat, from this machine and from containers.
credentials() {
  docker cp "$(node broker-1):/etc/kafka/secrets/." "$work/secrets"
  password=$(sed -n 's/.*password="\(.*\)";/\1/p' "$work/secrets/admin.properties")
  admin=(-X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X "sasl.password=$password")
  here=(-b localhost:9092,localhost:9094,localhost:9096 "${admin[@]}" -X "ssl.ca.location=$work/secrets/ca.pem")
  inside=(-b broker-1:9093,broker-2:9093,broker-3:9093 "${admin[@]}" -X ssl.ca.location=/etc/kafka/secrets/ca.pem)
}

# A client's first record is acknowledged by two disks.
writes() { echo first | timeout 3 kcat "${here[@]}" -P -t first -X acks=all -X message.timeout.ms=2000; }

usable() {
  local begin
  begin=$(date +%s%N)
  up
  credentials
  wait_for 60 writes
  echo "compose up to the first acknowledged record: $((($(date +%s%N) - begin) / 1000000)) ms (target: 5000)" > "$work/usable"
}

# Every partition of the topic has all three replicas in sync.
whole() {
  kcat "${here[@]}" -L -t orders > "$work/whole"
  cat "$work/whole"
  [ "$(grep -cE 'isrs: [0-9]+,[0-9]+,[0-9]+' "$work/whole")" = 6 ]
}

# Numbered records, 2000 a second, until somebody has enough.
numbers() {
  local last=0
  while [ ! -e "$work/enough" ]; do
    seq $((last + 1)) $((last + 100))
    last=$((last + 100))
    sleep 0.05
  done
  echo "$last" > "$work/last"
}

# They come from a container of the cluster's network. kcat fails if one of them is not acknowledged.
begin_writing() {
  kcat "${here[@]}" -L -t orders > /dev/null
  { numbers | docker run -i --rm --name "$project-writer" --network "${project}_default" -v "${project}_secrets:/etc/kafka/secrets:ro" \
    --user 1000 "$project-tools" /bin/kcat "${inside[@]}" -P -t orders \
    -X acks=all -X enable.idempotence=true -X linger.ms=5 -X message.timeout.ms=120000 > "$work/writer.log" 2>&1
    echo "$?" > "$work/writer.status"; } &
}

end_writing() {
  touch "$work/enough"
  wait_for 150 test -s "$work/writer.status"
  tail -n 5 "$work/writer.log"
  [ "$(cat "$work/writer.status")" = 0 ]
}

crash() {
  # From outside, as if it had failed by itself: then the engine starts it again.
  kill -9 "$(docker inspect -f '{{.State.Pid}}' "$(node broker-1)")"
  sleep 1
  wait_for 60 whole
  [ "$(docker inspect -f '{{.RestartCount}}' "$(node broker-1)")" = 1 ]
}

cut_off() {
  docker network disconnect "${project}_default" "$(node broker-2)"
  # Longer than the cluster waits for a silent broker.
  wait_for 30 gone 5
  docker network connect --alias broker-2 "${project}_default" "$(node broker-2)"
  wait_for 60 whole
}
# Whether a broker is in no in-sync set any more.
gone() { ! kcat "${here[@]}" -L -t orders | grep -E "isrs: .*\b$1\b"; }

# The same programs as another image: every node is replaced by a container of it.
roll() {
  printf 'FROM %s\nLABEL next=1\n' "$image" | DOCKER_BUILDKIT=0 docker build -t "$project-next" - > /dev/null
  export MILLRACE_IMAGE=$project-next
  for name in controller-1 controller-2 controller-3 broker-1 broker-2 broker-3; do
    compose up -d --no-build --no-deps "$name"
    wait_for 60 whole
    [ "$(docker inspect -f '{{.Config.Image}}' "$(node "$name")")" = "$project-next" ]
  done
}

start_again() {
  compose down --timeout 30
  up
  wait_for 60 whole
}

all_there() {
  local last
  last=$(cat "$work/last")
  kcat "${here[@]}" -C -t orders -e -q > "$work/read"
  echo "acknowledged $last, read $(wc -l < "$work/read"), of which $(sort -u "$work/read" | wc -l) different"
  [ "$(sort -n "$work/read" | sha256sum)" = "$(seq "$last" | sha256sum)" ]
}

# Prometheus reaches every node.
watched() { wait_for 30 sh -c "curl -sf 'http://localhost:9090/api/v1/query?query=sum(up)' | grep -F '\"6\"]'"; }

profiled() { compose exec -T broker-1 wget -q -O - 'http://localhost:11001/debug/pprof?seconds=1' > "$work/cpu.svg"; }

cluster_tests() {
  export MILLRACE_IMAGE=$image PROMETHEUS_IMAGE=$project-tools COMPOSE_FILE=docker/compose.yml
  check docker.cluster.usable usable
  # The rest would only wait for what does not come.
  [ "$(tail -n 1 "$work/results" | cut -f 2)" = pass ] || return
  cat "$work/usable"
  credentials > /dev/null
  begin_writing
  check docker.cluster.whole wait_for 30 whole
  check docker.cluster.profiled profiled
  check docker.cluster.crash crash
  check docker.cluster.cut_off cut_off
  check docker.cluster.roll roll
  check docker.cluster.all_acknowledged end_writing
  export MILLRACE_IMAGE=$project-next
  check docker.cluster.start_again start_again
  check docker.cluster.nothing_lost all_there
  check docker.cluster.watched watched
  compose logs --no-color > "$work/cluster.log" 2>&1
  compose down --volumes --timeout 5 > /dev/null
}
