{{/* Checks of an upgrade against the objects that exist. `helm template` sees none, so it checks nothing. */}}

{{/* A quantity such as 1.5Gi in bytes. Kubernetes rewrites quantities, so their text cannot be compared. */}}
{{- define "millrace.bytes" -}}
{{- $text := include "millrace.value" . -}}
{{- $units := dict "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624
  "m" 0.001 "k" 1000 "M" 1000000 "G" 1000000000 "T" 1000000000000 "P" 1000000000000000 -}}
{{- $unit := regexFind "[A-Za-z]*$" $text -}}
{{- mulf (trimSuffix $unit $text) (get $units $unit | default 1) | printf "%.0f" -}}
{{- end -}}

{{/* The voters are stored in the controllers' volumes, which also outlive `helm uninstall`. */}}
{{- define "millrace.guardQuorum" -}}
{{- $name := printf "%s-controllers" (include "millrace.name" .) -}}
{{- $count := 0 -}}
{{- range $ordinal := until 5 -}}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $ordinal) -}}
{{- $count = add1 $ordinal -}}
{{- end -}}
{{- end -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $count = max $count .spec.replicas -}}
{{- end -}}
{{- if and $count (ne (int $count) (int .Values.controllers.replicas)) -}}
{{- fail (printf "controllers.replicas=%v: this cluster has the pods or volumes of %d controllers, and another number would end its quorum; set it to %d" .Values.controllers.replicas (int $count) (int $count)) -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes cannot change a StatefulSet's claims: (list $ "brokers") */}}
{{- define "millrace.guardStorage" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- $values := index $root.Values $role -}}
{{- $namespace := $root.Release.Namespace -}}
{{- $name := printf "%s-%s" (include "millrace.name" $root) $role -}}
{{- $size := include "millrace.value" $values.storage.size -}}
{{- $wanted := include "millrace.bytes" $size | int64 -}}
{{- $commands := list -}}

{{- range $ordinal := until (int $values.replicas) -}}
{{- with lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name $ordinal) -}}
{{- $existing := lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- $isUnused := ge $ordinal (dig "spec" "replicas" 0 $existing | int) -}}
{{- $isChanged := or $isUnused (ne $wanted (include "millrace.templateBytes" $existing | int64)) -}}
{{- if and $isChanged (lt (include "millrace.bytes" .spec.resources.requests.storage | int64) $wanted) -}}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $size))) | toJson -}}
{{- $commands = append $commands (printf "kubectl -n %s patch pvc %s -p '%s'" $namespace .metadata.name $patch) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- $class := (index .spec.volumeClaimTemplates 0).spec.storageClassName | default "" -}}
{{- if ne $class (include "millrace.value" ($values.storage.className | default "")) -}}
{{- fail (printf "%s.storage.className: a volume cannot change its class; set it to %q" $role $class) -}}
{{- end -}}

{{- $current := include "millrace.templateBytes" . | int64 -}}
{{- if gt $current $wanted -}}
{{- fail (printf "%s.storage.size=%s: a volume cannot shrink; set it to %s or more" $role $size (index .spec.volumeClaimTemplates 0).spec.resources.requests.storage) -}}
{{- else if lt $current $wanted -}}
{{- $commands = append $commands (printf "kubectl -n %s delete statefulset %s --cascade=orphan" $namespace $name) -}}
{{- end -}}
{{- end -}}

{{- if $commands -}}
{{- fail (printf "%s.storage.size=%s: Helm cannot grow volumes. Run these commands, which restart no pod, and repeat this one:\n\n%s\n" $role $size (join "\n" $commands)) -}}
{{- end -}}
{{- end -}}

{{- define "millrace.templateBytes" -}}
{{- include "millrace.bytes" (index .spec.volumeClaimTemplates 0).spec.resources.requests.storage -}}
{{- end -}}

{{/* A node that uses the second certificate is rejected by one that does not trust it yet, or any more. */}}
{{- define "millrace.guardNewCa" -}}
{{- $stage := .Values.tls.newCa | default "" | toString -}}
{{- $name := include "millrace.name" . -}}
{{- /* A dry run on the client sees no objects. */ -}}
{{- $isHidden := and $stage .Release.IsUpgrade (not (lookup "v1" "Service" .Release.Namespace $name)) -}}
{{- if not (has $stage (list "" "trust" "use")) -}}
{{- fail (printf "tls.newCa=%s: set it to trust, and in a later upgrade to use" $stage) -}}
{{- else if and $stage (or .Values.tls.secret (not (or $isHidden (lookup "v1" "Secret" .Release.Namespace (printf "%s-tls" $name))))) -}}
{{- fail "tls.newCa replaces the certificate that an earlier installation has generated; there is none, so leave it empty" -}}
{{- end -}}

{{- /* Other releases need no right to list pods. */ -}}
{{- if and (not .Values.tls.secret) (or $stage (lookup "v1" "Secret" .Release.Namespace (printf "%s-tls-2" $name))) -}}
{{- range $pod := (lookup "v1" "Pod" .Release.Namespace "").items -}}
{{- if regexMatch (printf "^%s-(brokers|controllers)-[0-9]+$" $name) $pod.metadata.name -}}
{{- $current := dig "metadata" "annotations" "millrace/new-ca" "" $pod -}}
{{- if eq (printf "%s%s" $stage $current) "use" -}}
{{- fail (printf "tls.newCa=%q: pod %s runs with %q, and the two cannot connect; keep its value, or set trust and wait for the rollout" $stage $pod.metadata.name $current) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
