{{/* The arguments of millrace.nodes without `root`, as JSON. */}}

{{- define "millrace.brokers" -}}
{{- $settings := dict
  "listeners" "CLIENTS://:9092,BROKERS://:9094"
  "listener.security.protocol.map" "CONTROLLER:SSL,CLIENTS:SASL_SSL,BROKERS:SSL"
  "inter.broker.listener.name" "BROKERS"
  "listener.name.brokers.ssl.client.auth" "required"
  "sasl.enabled.mechanisms" "SCRAM-SHA-512"
  "replica.selector.class" "org.apache.kafka.common.replica.RackAwareReplicaSelector" }}
{{- $domain := include "millrace.domain" (list . "brokers") }}
{{- $ports := list (dict "name" "clients" "port" 9092) (dict "name" "brokers" "port" 9094) (dict "name" "http" "port" 11001) }}
{{- $listeners := printf "KAFKA_ADVERTISED_LISTENERS=CLIENTS://$HOSTNAME.%s:9092,BROKERS://$HOSTNAME.%s:9094" $domain $domain }}
{{- dict "role" "brokers" "first" 100 "settings" $settings "ports" $ports "arguments" $listeners | toJson }}
{{- end }}

{{- define "millrace.controllers" -}}
{{- $settings := dict
  "listeners" "CONTROLLER://:9093"
  "listener.security.protocol.map" "CONTROLLER:SSL"
  "ssl.client.auth" "required" }}
{{- $ports := list (dict "name" "controller" "port" 9093) (dict "name" "http" "port" 11001) }}
{{- $admin := "--add-scram @/etc/kafka/secrets/admin/admin.scram" }}
{{- dict "role" "controllers" "first" 0 "settings" $settings "ports" $ports "arguments" $admin | toJson }}
{{- end }}
