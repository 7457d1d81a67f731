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
