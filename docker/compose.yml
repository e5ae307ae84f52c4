# Three controllers and three brokers in three racks, with TLS, log-ins and access rules, Prometheus and Grafana:
#   docker compose -f docker/compose.yml up -d
#   docker compose -f docker/compose.yml exec broker-1 millrace cluster status
#
# Programs on this machine use localhost:9092, 9094 and 9096 with the settings of the user `admin`, whose password was made
# at the first start:
#   docker compose -f docker/compose.yml cp broker-1:/etc/kafka/secrets/admin.properties .
# Containers of the same network use broker-1:9093. Grafana shows the cluster at http://localhost:3000, and Prometheus is at
# http://localhost:9090.
x-node: &node
  image: ${MILLRACE_IMAGE:-millrace}
  build:
    context: ..
    dockerfile: docker/Dockerfile
  depends_on:
    certificates:
      condition: service_completed_successfully
  read_only: true
  # The profiler needs it.
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Leaders move away before a node stops.
  stop_grace_period: 30s
  restart: unless-stopped

x-all: &all
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SSL,BROKERS:SSL,NETWORK:SASL_SSL,HOST:SASL_SSL
  # Nodes know each other by their certificates.
  KAFKA_SSL_KEYSTORE_TYPE: PEM
  KAFKA_SSL_TRUSTSTORE_TYPE: PEM
  KAFKA_SSL_TRUSTSTORE_LOCATION: /etc/kafka/secrets/ca.pem
  KAFKA_SSL_PRINCIPAL_MAPPING_RULES: RULE:^CN=([^,]+).*$$/$$1/,DEFAULT
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_SUPER_USERS: User:admin;User:controller-1;User:controller-2;User:controller-3;User:broker-1;User:broker-2;User:broker-3;User:broker-4
  # Controllers place new topics.
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_NUM_PARTITIONS: 6
  # Every panel of the dashboard has something to show.
  KAFKA_METRICS_LEVEL: PER_TOPIC_PER_PARTITION

x-controller: &controller
  <<: *all
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
  KAFKA_SSL_CLIENT_AUTH: required

x-broker: &broker
  <<: *all
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: HOST://:9092,NETWORK://:9093,BROKERS://:9094
  KAFKA_INTER_BROKER_LISTENER_NAME: BROKERS
  KAFKA_LISTENER_NAME_BROKERS_SSL_CLIENT_AUTH: required
  KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-512
  # Consumers with a client.rack read in their own.
  KAFKA_REPLICA_SELECTOR_CLASS: org.apache.kafka.common.replica.RackAwareReplicaSelector
  # For `docker compose exec`.
  MILLRACE_BOOTSTRAP_SERVER: broker-1:9093,broker-2:9093,broker-3:9093
  MILLRACE_COMMAND_CONFIG: /etc/kafka/secrets/admin.properties

services:
  # Makes the authority, a certificate for each node, and the first user; ends at once if they are there.
  certificates:
    image: ${MILLRACE_IMAGE:-millrace}
    command: /etc/kafka/docker/certificates controller-1 controller-2 controller-3 broker-1 broker-2 broker-3 broker-4
    network_mode: none
    volumes: [secrets:/etc/kafka/secrets]

  controller-1:
    <<: *node
    command: /etc/kafka/docker/run --add-scram @/etc/kafka/secrets/admin.scram
    environment:
      <<: *controller
      KAFKA_NODE_ID: 1
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/controller-1.pem
    volumes: [controller-1:/var/lib/kafka/data, secrets:/etc/kafka/secrets:ro]
  controller-2:
    <<: *node
    command: /etc/kafka/docker/run --add-scram @/etc/kafka/secrets/admin.scram
    environment:
      <<: *controller
      KAFKA_NODE_ID: 2
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/controller-2.pem
    volumes: [controller-2:/var/lib/kafka/data, secrets:/etc/kafka/secrets:ro]
  controller-3:
    <<: *node
    command: /etc/kafka/docker/run --add-scram @/etc/kafka/secrets/admin.scram
    environment:
      <<: *controller
      KAFKA_NODE_ID: 3
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/controller-3.pem
    volumes: [controller-3:/var/lib/kafka/data, secrets:/etc/kafka/secrets:ro]

  broker-1:
    <<: *node
    ports: ["127.0.0.1:9092:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 4
      KAFKA_BROKER_RACK: rack-1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,NETWORK://broker-1:9093,BROKERS://broker-1:9094
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/broker-1.pem
    volumes: [broker-1:/var/lib/kafka/data, secrets:/etc/kafka/secrets:ro]
  broker-2:
    <<: *node
    ports: ["127.0.0.1:9094:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 5
      KAFKA_BROKER_RACK: rack-2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9094,NETWORK://broker-2:9093,BROKERS://broker-2:9094
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/broker-2.pem
    volumes: [broker-2:/var/lib/kafka/data, secrets:/etc/kafka/secrets:ro]
  broker-3:
    <<: *node
    ports: ["127.0.0.1:9096:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 6
      KAFKA_BROKER_RACK: rack-3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9096,NETWORK://broker-3:9093,BROKERS://broker-3:9094
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/broker-3.pem
    volumes: [broker-3:/var/lib/kafka/data, secrets:/etc/kafka/secrets:ro]
  # Takes the place of one that is lost: docker compose -f docker/compose.yml --profile more up -d broker-4
  broker-4:
    <<: *node
    profiles: [more]
    ports: ["127.0.0.1:9098:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 7
      KAFKA_BROKER_RACK: rack-1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9098,NETWORK://broker-4:9093,BROKERS://broker-4:9094
      KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/broker-4.pem
    volumes: [broker-4:/var/lib/kafka/data, secrets:/etc/kafka/secrets:ro]

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus}
    entrypoint: /bin/prometheus
    command: --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes: [./prometheus:/etc/prometheus:ro, prometheus:/prometheus]
    restart: unless-stopped

  # Begins with the dashboard. Whoever is on this machine may look; there are no users, and so no password.
  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana}
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/millrace.json
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/millrace.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/millrace.yml:ro
      - ./grafana/millrace.json:/etc/grafana/dashboards/millrace.json:ro
    restart: unless-stopped

volumes:
  secrets:
  controller-1:
  controller-2:
  controller-3:
  broker-1:
  broker-2:
  broker-3:
  broker-4:
  prometheus:
