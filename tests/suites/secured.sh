#!/usr/bin/env bash
# Every client over every kind of listener, with every mechanism: the rows of cases.tsv, which secured/settings.sh makes.
set -uo pipefail
. "$(dirname "$0")/lib.sh"
CLASSES=$CACHE/classes/secured FRANZ=$CACHE/bin/franz-go-suite
python_ready && node_ready && kgo_ready && mkdir -p "$CLASSES" "$CACHE/bin" || exit 1
javac -nowarn -cp "$LIBS/*" -d "$CLASSES" "$HERE"/java/*.java >&2 || exit 1
(cd "$HERE/secured/franz" && fetch go build -o "$FRANZ" .) >&2 || exit 1
[ "${1:-}" = build ] && exit 0
cd "$DIR" || exit 1
exec 2>> "${RAW_LOG:-/dev/null}"
export AWS_REGION=eu-west-1 AWS_DEFAULT_REGION=eu-west-1 AWS_EC2_METADATA_DISABLED=true

# Kafka's tools make the users that all others need.
timeout 120 java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dlog4j2.configurationFile="$HERE/java/log4j2.properties" -cp "$CLASSES:$LIBS/*:$MSK_LIBS/*" Secured | grep -a '^\(java\|tools\)\.'

# try_kcat CASE OUTCOME ADDRESS PROTOCOL MECHANISM USER SECRET CERTIFICATE: prints what went wrong.
try_kcat() {
  local topic=$6-kcat-$1 said login=(-b "$3" -X "security.protocol=$4")
  [[ $4 == *SSL ]] && login+=(-X ssl.ca.location=ca.pem)
  [ -n "$8" ] && login+=(-X "ssl.certificate.location=$8.crt" -X "ssl.key.location=$8.key")
  case $5 in
    "") ;;
    OAUTHBEARER) login+=(-X sasl.mechanism=$5 -X enable.sasl.oauthbearer.unsecure.jwt=true -X "sasl.oauthbearer.config=principal=$6") ;;
    *) login+=(-X "sasl.mechanism=$5" -X "sasl.username=$6" -X "sasl.password=$7") ;;
  esac
  case $2 in
    works)
      seq 20 | timeout 30 kcat "${login[@]}" -P -t "$topic" 2>&1 || return
      said=$(timeout 30 kcat "${login[@]}" -G "$topic" -X auto.offset.reset=earliest -c 20 -q "$topic" 2>&1)
      [ "$said" = "$(seq 20)" ] || echo "$said" ;;
    refused) said=$(timeout 30 kcat "${login[@]}" -L -m 1 2>&1); [[ $said == *"SASL authentication error"* || $said == *"certificate required"* ]] || echo "$said" ;;
    denied) said=$(seq 20 | timeout 30 kcat "${login[@]}" -P -t secret 2>&1); [[ $said == *"Topic authorization failed"* ]] || echo "$said" ;;
  esac
}

with_kcat() {
  local row said
  # Tabs that follow one another would be one.
  tail -n +2 cases.tsv | tr '\t' '|' | while IFS='|' read -ra row; do
    if [[ ${row[0]} == sasl_ssl.oauthbearer || ${row[4]} == AWS_MSK_IAM ]]; then printf 'kcat.%s\tskip\t\n' "${row[0]}"; continue; fi
    said=$(try_kcat "${row[@]}" "" "" | tail -c 300 | tr '\n\t' '  ')
    printf 'kcat.%s\t%s\t%s\n' "${row[0]}" "$([ -z "$said" ] && echo pass || echo fail)" "$said"
  done
}

address() { awk -F'\t' -v row="$1" '$1 == row { print $3 }' "$DIR/cases.tsv"; }

# franz-go's own tests, as many as show that a certificate and SCRAM change nothing else.
with_kgo() {
  cd "$KGO/pkg/kgo" || return
  KGO_SEEDS=$(address ssl_certificate) KGO_TEST_TLS=ca:$DIR/ca.pem,cert:$DIR/admin.crt,key:$DIR/admin.key \
    KGO_TEST_SCRAM_SEEDS=$(address sasl_plaintext.scram_sha_256) KGO_TEST_SCRAM="sally:s=cret wörd:256" \
    KGO_TEST_RF=$RF KGO_TEST_RECORDS=1000 KGO_LOG_LEVEL=none timeout 180 "$KGO/kgo.test" -test.v -test.timeout 180s \
    -test.run '^(TestSCRAM.*|TestGroupSimple|TestGroupETL|TestClient_Produce|TestConsumeRegex|TestAddRemovePartitions)$' 2>&1 | kgo_lines
}

# beside NAME COMMAND…: all at once, each with a file for its lines, so that they do not mix.
beside() { local lines=$DIR/$1.lines; shift; timeout 120 "$@" > "$lines" & }
export PYTHONDONTWRITEBYTECODE=1
with_kcat > "$DIR/kcat.lines" &
with_kgo > "$DIR/kgo.lines" &
for program in confluent kafka_python aio; do beside $program "$PYTHON" "$HERE/python/secured_$program.py"; done
beside kafkajs node "$HERE/node/secured.js"
beside franz-go "$FRANZ"
wait
cat "$DIR"/*.lines
exit 0
