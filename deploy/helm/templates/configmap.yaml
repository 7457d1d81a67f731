{{- /* The options for a recovery. In the pods' template, a change would restart healthy pods, and wait for the broken one. */}}
{{- $files := dict }}
{{- range $pod, $options := .Values.recovery }}
{{- with ($options).lostDirectories }}
{{- $_ := join " " . | set $files (print $pod ".lost-directories") }}
{{- end }}
{{- with ($options).forceVotersAt }}
{{- $_ := int64 . | toString | set $files (print $pod ".force-voters-at") }}
{{- end }}
{{- end }}
{{- $name := include "odradek.name" . }}
{{- $maps := dict (print $name "-recovery") $files }}

{{- /* Pods of chart 1.2 and earlier read their settings from a ConfigMap. It keeps the settings that they started with. */}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- if dig "metadata" "annotations" "odradek/voters" "" . }}
{{- $_ := merge (pick .data "server.properties") $files | set $maps $name }}
{{- end }}
{{- end }}

{{- range $map, $data := $maps }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $map }}
  labels:
    {{- include "odradek.labels" $ | nindent 4 }}
  # For checks.yaml at the next upgrade.
  annotations:
    odradek/voters: {{ $.Values.voters | quote }}
    odradek/separate-roles: {{ $.Values.separateRoles | quote }}
    odradek/tls: {{ $.Values.tls.secretName | empty | not | quote }}
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
