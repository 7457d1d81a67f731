{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "odradek.name" . }}
{{- $monitor := .Values.serviceMonitor }}
{{- range $component, $path := dict "nodes" "/metrics/node" "clients" "/metrics/cluster" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}-{{ base $path }}
  labels:
    {{- merge (include "odradek.labels" $ | fromYaml) $monitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "odradek.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
  endpoints:
    - port: http
      path: {{ $path }}
      interval: {{ $monitor.interval }}
      {{- if eq $component "clients" }}
      # Each broker has all these series. With the service's address and no label of a pod, the targets become one.
      relabelings:
        - {action: replace, targetLabel: __address__, replacement: "{{ include "odradek.service" $ }}:9644"}
        - {action: labeldrop, regex: pod|container|node}
      {{- end }}
      {{- if $.Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "odradek.service" $ }}
        ca:
          secret: {name: {{ $.Values.tls.secretName | quote }}, key: {{ $.Values.tls.caKey | quote }}}
      {{- end }}
      {{- if $.Values.auth.secretName }}
      basicAuth:
        username: {name: {{ $name }}-monitor, key: username}
        password: {name: {{ $.Values.auth.secretName | quote }}, key: {{ $monitor.user | quote }}}
      {{- end }}
{{- end }}
{{- if .Values.auth.secretName }}
---
# The operator takes a user's name only from a secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-monitor
  labels:
    {{- include "odradek.labels" . | nindent 4 }}
data:
  username: {{ b64enc $monitor.user }}
{{- end }}
{{- end }}
