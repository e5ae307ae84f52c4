# shellcheck shell=bash
# The image alone, and in place of apache/kafka.

# run_one NAME ARGUMENT…: a container that is removed at the end of the tests.
run_one() {
  local name=$project-$1
  shift
  docker run -d --name "$name" --label "$project" "$@" > /dev/null
}

health() { docker inspect -f '{{.State.Health.Status}}' "$project-$1"; }
is_healthy() { [ "$(health "$1")" = healthy ]; }

# Nobody's root, nothing to write to but the data, no rights; and SIGTERM reaches the broker.
locked_in() {
  run_one locked --read-only --cap-drop ALL --security-opt no-new-privileges "$image"
  wait_for 30 is_healthy locked
  [ "$(docker exec "$project-locked" id -u)" = 1000 ]
  docker stop -t 10 "$project-locked"
  docker logs "$project-locked"
  [ "$(docker inspect -f '{{.State.ExitCode}}' "$project-locked")" = 0 ]
}

# The variables of Kafka's own example, a health check as people write them, a client on this machine.
as_kafka() {
  run_one kafka --hostname broker -p 127.0.0.1:19092:9092 \
    -e KAFKA_NODE_ID=1 \
    -e KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT \
    -e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:19092,PLAINTEXT://broker:19092 \
    -e KAFKA_PROCESS_ROLES=broker,controller \
    -e KAFKA_CONTROLLER_QUORUM_VOTERS=1@broker:29093 \
    -e KAFKA_LISTENERS=CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092 \
    -e KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT \
    -e KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER \
    -e CLUSTER_ID=4L6g3nShT-eMCtK--X86sw \
    -e KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 \
    -e KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0 \
    -e KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1 \
    -e KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1 \
    -e KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR=1 \
    -e KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR=1 \
    -e KAFKA_LOG_DIRS=/tmp/kraft-combined-logs \
    -e KAFKA_CLUSTER_ID=4L6g3nShT-eMCtK--X86sw \
    "$image"
  wait_for 30 docker exec "$project-kafka" /opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list
  docker exec "$project-kafka" /opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 \
    --create --if-not-exists --topic orders --partitions 2 --replication-factor 1
  [ "$(docker exec "$project-kafka" /opt/kafka/bin/kafka-topics.sh --list --bootstrap-server localhost:9092)" = orders ]
  docker exec "$project-kafka" /opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9092 > /dev/null
  # What set-up containers do.
  local kafka=(--bootstrap-server localhost:9092)
  docker exec "$project-kafka" /opt/kafka/bin/kafka-configs.sh "${kafka[@]}" --alter --entity-type users --entity-name ann \
    --add-config 'SCRAM-SHA-256=[password=ann-secret]'
  docker exec "$project-kafka" /opt/kafka/bin/kafka-configs.sh "${kafka[@]}" --describe --entity-type users | grep -q ann
  echo k:v | docker exec -i "$project-kafka" /opt/kafka/bin/kafka-console-producer.sh "${kafka[@]}" --topic orders \
    --property parse.key=true --property key.separator=:
  [ "$(docker exec "$project-kafka" /opt/kafka/bin/kafka-console-consumer.sh "${kafka[@]}" --topic orders \
    --from-beginning --max-messages 1 --property print.key=true)" = $'k\tv' ]
  docker exec "$project-kafka" /opt/kafka/bin/kafka-topics.sh "${kafka[@]}" --delete --topic orders
  docker exec "$project-kafka" /opt/kafka/bin/kafka-topics.sh "${kafka[@]}" --create --topic orders --partitions 2
  docker exec "$project-kafka" nc -z localhost 9092
  seq 100 | kcat -b localhost:19092 -P -t orders
  [ "$(kcat -b localhost:19092 -C -t orders -e -q | sort -n | md5sum)" = "$(seq 100 | md5sum)" ]
}

# A file in /mnt/shared/config, over it a variable, over it an argument.
as_kafka_with_a_file() {
  mkdir "$work/config"
  printf 'num.partitions=2\nlog.retention.hours=1\nnode.id=5\n' > "$work/config/server.properties"
  chmod -R a+rX "$work/config"
  run_one file -v "$work/config:/mnt/shared/config:ro" -e KAFKA_NUM_PARTITIONS=3 "$image" \
    /etc/kafka/docker/run KAFKA_NODE_ID=7 --print-config
  docker wait "$project-file"
  docker logs "$project-file" > "$work/printed"
  cat "$work/printed"
  grep -q '^num.partitions=3 ' "$work/printed"
  grep -q '^log.retention.hours=1 ' "$work/printed"
  grep -q '^node.id=7 ' "$work/printed"
}

# Kafka's example with users in a JAAS file, and with a controller that `kafka-storage.sh format` would be told of.
as_kafka_with_users() {
  mkdir "$work/jaas"
  cat > "$work/jaas/broker_jaas.conf" << END
// Whoever logs in
KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required
    username="admin"
    password="admin-secret"
    user_admin="admin-secret"
    user_alice="wonder";
};
END
  chmod -R a+rX "$work/jaas"
  run_one users --hostname broker -v "$work/jaas:/etc/kafka/secrets:ro" -p 127.0.0.1:19094:9094 \
    -e KAFKA_NODE_ID=1 \
    -e KAFKA_PROCESS_ROLES=broker,controller \
    -e KAFKA_LISTENERS=CONTROLLER://:29093,CLIENTS://:9094 \
    -e KAFKA_ADVERTISED_LISTENERS=CONTROLLER://broker:29093,CLIENTS://localhost:19094 \
    -e KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,CLIENTS:SASL_PLAINTEXT \
    -e KAFKA_INTER_BROKER_LISTENER_NAME=CLIENTS \
    -e KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER \
    -e KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=broker:29093 \
    -e STORAGE_FORMAT_ARGS='--initial-controllers 1@broker:29093:1kAEUiavFNA51a9ULJXkYg' \
    -e KAFKA_SASL_ENABLED_MECHANISMS=PLAIN \
    -e KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN \
    -e KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf \
    "$image"
  local alice=(-b localhost:19094 -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=alice)
  wait_for 30 kcat "${alice[@]}" -X sasl.password=wonder -L
  not kcat "${alice[@]}" -X sasl.password=wrong -L -m 3
}

# Kafka's example with certificates, whose files and passwords are named alone.
as_kafka_with_certificates() {
  mkdir "$work/tls"
  cd "$work/tls"
  openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=broker -addext subjectAltName=DNS:localhost \
    -keyout key.pem -out broker.pem
  openssl pkcs12 -export -in broker.pem -inkey key.pem -out broker.keystore.jks -passout pass:secret-1
  echo secret-1 > credentials
  chmod -R a+rX .
  run_one tls -v "$work/tls:/etc/kafka/secrets:ro" -p 127.0.0.1:19093:9093 \
    -e KAFKA_ADVERTISED_LISTENERS=SSL://localhost:19093 \
    -e KAFKA_LISTENERS=SSL://:9093 \
    -e KAFKA_INTER_BROKER_LISTENER_NAME=SSL \
    -e KAFKA_SSL_KEYSTORE_FILENAME=broker.keystore.jks \
    -e KAFKA_SSL_KEYSTORE_CREDENTIALS=credentials \
    -e KAFKA_SSL_KEY_CREDENTIALS=credentials \
    "$image"
  wait_for 30 kcat -b localhost:19093 -X security.protocol=SSL -X ssl.ca.location=broker.pem -L
}

# docker/compose.dev.yml as it stands.
for_developers() {
  export COMPOSE_FILE=docker/compose.dev.yml MILLRACE_IMAGE=$image
  trap 'compose down --volumes --timeout 5' EXIT
  compose up -d --no-build
  wait_for 30 curl -sf http://localhost:11001/readyz
  echo hello | kcat -b localhost:9092 -P -t greetings
  [ "$(kcat -b localhost:9092 -C -t greetings -e -q)" = hello ]
}

image_tests() {
  check docker.image.locked_in locked_in
  check docker.image.as_kafka as_kafka
  check docker.image.as_kafka_with_a_file as_kafka_with_a_file
  check docker.image.as_kafka_with_users as_kafka_with_users
  check docker.image.as_kafka_with_certificates as_kafka_with_certificates
}

smoke_tests() { check docker.smoke for_developers; }
