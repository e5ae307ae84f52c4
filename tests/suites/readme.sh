#!/usr/bin/env bash
# Runs the examples of the README, the Kafka tutorial, docs/kafka-compatibility.md and the security pages.
set -uo pipefail
. "$(dirname "$0")/lib.sh"
python_ready || exit 1
[ "${1:-}" = build ] && exit 0
BIN=$(mktemp -d); trap 'rm -rf "$BIN"' EXIT
# tool NAME CLASS: a command of Kafka's distribution.
tool() {
  printf '#!/bin/sh\nexec java -Xmx256m -XX:TieredStopAtLevel=1 -Dlog4j2.configurationFile=%s -cp "%s/*:$CLASSPATH" %s "$@"\n' \
    "$HERE/java/log4j2.properties" "$LIBS" "$2" > "$BIN/$1"
  chmod +x "$BIN/$1"
}
tool kafka-topics.sh org.apache.kafka.tools.TopicCommand
tool kafka-console-producer.sh org.apache.kafka.tools.ConsoleProducer
tool kafka-console-consumer.sh org.apache.kafka.tools.consumer.ConsoleConsumer
tool kafka-consumer-groups.sh org.apache.kafka.tools.consumer.group.ConsumerGroupCommand
tool kafka-configs.sh org.apache.kafka.tools.ConfigCommand
tool kafka-acls.sh org.apache.kafka.tools.AclCommand
# People see that a broker is ready, and go on.
cat > "$BIN/millrace-broker" << END
#!/usr/bin/env bash
said=\$(mktemp ready.XXXX)
"$(realpath "$MILLRACE_BROKER")" "\$@" > "\$said" &
until grep ready "\$said"; do kill -0 \$! || exit 1; sleep 0.05; done
END
chmod +x "$BIN/millrace-broker"
ln -s "$(dirname "$(realpath "$MILLRACE_BROKER")")/millrace" "$BIN/millrace"
export PATH=$BIN:$PATH CLASSPATH=$MSK_LIBS/*
MILLRACE_BOOTSTRAP_SERVER=$BROKERS "$PYTHON" "$HERE/python/readme.py" "$HERE/../.." 2>>"${RAW_LOG:-/dev/null}"
"$PYTHON" "$HERE/python/chapters.py" "$HERE/../../docs" 2>>"${RAW_LOG:-/dev/null}"
"$PYTHON" "$HERE/python/securing.py" 2>>"${RAW_LOG:-/dev/null}"
exit 0
