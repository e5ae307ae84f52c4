# shellcheck shell=bash disable=SC2154
# The image in place of Confluent's, wurstmeister's and Bitnami's.

# pass_a_record NAME ADDRESS: passes a record through the broker in that container.
pass_a_record() {
  echo hello | docker exec -i "$project-$1" kafka-console-producer --bootstrap-server "$2" --topic greetings
  [ "$(docker exec "$project-$1" kafka-console-consumer.sh --bootstrap-server "$2" --topic greetings --group readers \
    --from-beginning --max-messages 1)" = hello ]
}

# With the health checks of Compose files.
as_confluent() {
  local id=MkU3OEVBNTcwNTJENDM2Qg inside=(docker exec "$project-confluent")
  run_one confluent -e "CLUSTER_ID=$id" -e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092 \
    -e KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR=1 -e KAFKA_JMX_PORT=9101 "$image" /etc/confluent/docker/run
  "${inside[@]}" cub kafka-ready -b localhost:29092 1 30
  not "${inside[@]}" cub kafka-ready 2 1 -b localhost:29092
  "${inside[@]}" /usr/bin/kafka-broker-api-versions --bootstrap-server localhost:29092
  [ "$("${inside[@]}" kafka-cluster cluster-id --bootstrap-server localhost:29092)" = "$id" ]
  pass_a_record confluent localhost:29092
}

as_wurstmeister() {
  run_one wurstmeister --hostname seven -v /kafka -e KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181 \
    -e HOSTNAME_COMMAND=hostname -e 'PORT_COMMAND=echo 9094' -e 'BROKER_ID_COMMAND=echo 7' \
    -e 'KAFKA_LISTENERS=PLAINTEXT://:_{PORT_COMMAND}' -e 'KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://_{HOSTNAME_COMMAND}:_{PORT_COMMAND}' \
    -e KAFKA_CREATE_TOPICS=orders:3:1 "$image" start-kafka.sh
  wait_for 30 docker exec "$project-wurstmeister" kafka-topics.sh --bootstrap-server localhost:9094 --describe --topic orders
  docker exec "$project-wurstmeister" millrace -b localhost:9094 broker describe 7 > "$work/described"
  grep seven:9094 "$work/described"
  grep /kafka/kafka-logs "$work/described"
}

# The data is on the volume that Bitnami documents, so it outlives the container.
as_bitnami() {
  local options=(-e KAFKA_CFG_NODE_ID=0 -e KAFKA_CLIENT_USERS=ann -e KAFKA_CLIENT_PASSWORDS=hush
    -e "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,SASL_PLAINTEXT://:9095"
    -e KAFKA_OPTS=-Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf)
  run_one bitnami -v /bitnami "${options[@]}" "$image" /opt/bitnami/scripts/kafka/entrypoint.sh /run.sh
  wait_for 30 docker exec "$project-bitnami" /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 \
    --create --topic kept
  docker exec "$project-bitnami" test ! -e /var/lib/kafka/data/store -a -e /bitnami/kafka/data/store
  docker stop "$project-bitnami"
  run_one bitnami-2 --volumes-from "$project-bitnami" "${options[@]}" "$image"
  wait_for 30 docker exec "$project-bitnami-2" millrace topic describe kept -b localhost:9095 \
    -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=ann -X sasl.password=hush
}

others_tests() {
  check docker.others.as_confluent as_confluent
  check docker.others.as_wurstmeister as_wurstmeister
  check docker.others.as_bitnami as_bitnami
}
