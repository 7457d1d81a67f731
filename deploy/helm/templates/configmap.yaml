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
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "odradek.name" . }}-recovery
  labels:
    {{- include "odradek.labels" . | nindent 4 }}
  # For checks.yaml at the next upgrade.
  annotations:
    odradek/voters: {{ .Values.voters | quote }}
    odradek/separate-roles: {{ .Values.separateRoles | quote }}
    odradek/tls: {{ .Values.tls.secretName | empty | not | quote }}
data:
  {{- toYaml $files | nindent 2 }}
