{{- /* Made at the first installation. Later ones find them in the cluster and keep them, for which they must see it:
with `helm template` name secrets of your own. */ -}}
{{- $name := include "millrace.name" . }}
{{- $tls := printf "%s-tls" $name }}
{{- $admin := printf "%s-admin" $name }}
{{- include "millrace.guardNewCa" . }}
{{- /* OpenSSL takes a certificate with the subject of its CA for self-signed. */}}
{{- $authority := genCA (printf "%s-ca%s" $name (empty .Values.tls.newCa | ternary "" "-2")) 3650 }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list "localhost" $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain)
  (printf "*.%s" (include "millrace.domain" (list . "controllers"))) (printf "*.%s" (include "millrace.domain" (list . "brokers"))) }}
{{- $made := genSignedCert $name nil $hosts 3650 $authority }}
{{- $data := dict "ca.crt" (b64enc $authority.Cert) "tls-combined.pem" (printf "%s%s" $made.Key $made.Cert | b64enc) }}
{{- $first := (lookup "v1" "Secret" .Release.Namespace $tls).data | default $data }}
{{- $trusted := get $first "ca.crt" | b64dec }}
{{- if not .Values.tls.secret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $tls }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
  # The volumes stay, too, and know no other password and no other authority.
  annotations: {helm.sh/resource-policy: keep}
data: {{- toYaml $first | nindent 2 }}
{{- end }}
{{- if .Values.tls.newCa }}
{{- $_ := set $data "ca.crt" (printf "%s%s" $authority.Cert $trusted | b64enc) }}
{{- $second := (lookup "v1" "Secret" .Release.Namespace (printf "%s-2" $tls)).data | default $data }}
{{- $trusted = get $second "ca.crt" | b64dec }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $tls }}-2
  labels: {{- include "millrace.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data: {{- toYaml $second | nindent 2 }}
{{- end }}
{{- $trust := "ssl.truststore.location=/etc/kafka/secrets/tls/ca.crt" }}
{{- if not .Values.tls.secret }}
{{- $trust = printf "ssl.truststore.certificates=%s" ($trusted | replace "\n" "\\n") }}
{{- end }}
{{- if not .Values.admin.secret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $admin }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
  # The volumes stay, too, and know no other password and no other authority.
  annotations: {helm.sh/resource-policy: keep}
data:
  {{- with lookup "v1" "Secret" .Release.Namespace $admin }}
  {{- if or $.Values.tls.newCa $.Values.tls.secret }}
  {{- $properties := get .data "admin.properties" | b64dec }}
  {{- $_ := set .data "admin.properties" (regexReplaceAllLiteral "ssl.truststore.certificates=.*" $properties $trust | b64enc) }}
  {{- end }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- $password := randAlphaNum 32 }}
  {{- $lines := list "security.protocol=SASL_SSL" "ssl.truststore.type=PEM" $trust "sasl.mechanism=SCRAM-SHA-512"
    (printf "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"admin\" password=\"%s\";" $password) }}
  admin.scram: {{ printf "SCRAM-SHA-512=[name=admin,password=%s]" $password | b64enc }}
  admin.properties: {{ printf "%s\n" (join "\n" $lines) | b64enc }}
  {{- end }}
{{- end }}
