apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "odradek.name" . }}
  labels:
    {{- include "odradek.labels" . | nindent 4 }}
  annotations:
    odradek/voters: {{ .Values.voters | quote }}
    odradek/separate-roles: {{ .Values.separateRoles | quote }}
    odradek/tls: {{ .Values.tls.secretName | empty | not | quote }}
data:
  server.properties: |
    {{- include "odradek.properties" . | trim | nindent 4 }}
  {{- /* Not in the pods' template: a change there would restart healthy pods, and wait for the broken one. */}}
  {{- range $pod, $options := .Values.recovery }}
  {{- with ($options).lostDirectories }}
  {{ $pod }}.lost-directories: {{ join " " . | quote }}
  {{- end }}
  {{- with ($options).forceVotersAt }}
  {{ $pod }}.force-voters-at: {{ int64 . | quote }}
  {{- end }}
  {{- end }}
