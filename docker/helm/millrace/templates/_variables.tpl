{{/* The variables of a node, as JSON. Each occurs once. It takes the argument of millrace.nodes. */}}
{{- define "millrace.variables" -}}
{{- $root := .root -}}
{{- $name := include "millrace.name" $root -}}
{{- $common := dict
  "process.roles" (trimSuffix "s" .role)
  "controller.quorum.voters" (include "millrace.voters" $root)
  "controller.listener.names" "CONTROLLER"
  "readiness.rollout.delay.ms" 35000
  "ssl.keystore.type" "PEM"
  "ssl.keystore.location" "/etc/kafka/secrets/tls/tls-combined.pem"
  "ssl.truststore.type" "PEM"
  "ssl.truststore.location" "/etc/kafka/secrets/tls/ca.crt"
  "ssl.principal.mapping.rules" "RULE:^CN=([^,]+).*$/$1/,DEFAULT"
  "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" -}}

{{- $all := dict -}}
{{- if eq .role "brokers" -}}
{{- $_ := set $all "MILLRACE_BOOTSTRAP_SERVER" (printf "%s.%s.svc:9092" $name $root.Release.Namespace) -}}
{{- $_ := set $all "MILLRACE_COMMAND_CONFIG" "/etc/kafka/secrets/admin/admin.properties" -}}
{{- end -}}

{{- range $settings := list $common .settings $root.Values.config (index $root.Values .role).config -}}
{{- range $key, $value := $settings -}}
{{- if and (eq $key "super.users") (kindIs "slice" $value) -}}
{{- $_ := set $all "KAFKA_SUPER_USERS" (join ";" $value) -}}
{{- else if not (kindIs "invalid" $value) -}}
{{- $_ := set $all (include "millrace.variable" $key) (include "millrace.value" $value) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- range $key, $value := $root.Values.env -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set $all $key (include "millrace.value" $value) -}}
{{- end -}}
{{- end -}}

{{- /* The nodes get a principal that no SCRAM user has by accident. Values add to these two settings. */ -}}
{{- $rules := printf "RULE:^CN=%s(,.*)?$/millrace-node@%s/,%s" $name $name $all.KAFKA_SSL_PRINCIPAL_MAPPING_RULES -}}
{{- $_ := set $all "KAFKA_SSL_PRINCIPAL_MAPPING_RULES" $rules -}}
{{- $superUsers := list "User:admin" (printf "User:millrace-node@%s" $name) (get $all "KAFKA_SUPER_USERS") -}}
{{- $_ := set $all "KAFKA_SUPER_USERS" ($superUsers | compact | join ";") -}}
{{- toJson $all -}}
{{- end -}}

{{/* A variable's value in YAML. Kubernetes would expand $(NAME), and reduce $$ to $. */}}
{{- define "millrace.literal" -}}
{{- regexMatch "[$][$(]" . | ternary (replace "$" "$$" .) . | quote -}}
{{- end -}}
