{{/* What the pods of the nodes have in common with the pod of the trial start. */}}

{{/* The security context of a container. */}}
{{- define "odradek.restricted" -}}
{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/*
The variable that holds server.properties. As a part of the pod, it stays as it is until the pod is replaced, whereas
Helm changes or deletes a ConfigMap at once. Kubernetes would expand $(NAME) in the value, and reads $$ as $.
*/}}
{{- define "odradek.settingsVariable" -}}
- name: SERVER_PROPERTIES
  value: |
    {{- include "odradek.properties" . | trim | replace "$" "$$" | nindent 4 }}
{{- end }}

{{/* The variables of a broker for `tieredStorage`, without those of its secret. */}}
{{- define "odradek.storeVariables" -}}
{{- with (.Values.tieredStorage).url }}
- {name: KAFKA_ODRADEK_REMOTE_STORAGE_URL, value: {{ replace "$" "$$" . | quote }}}
{{- end }}
{{- range $variable, $value := (.Values.tieredStorage).env }}
- {name: {{ quote $variable }}, value: {{ $value | replace "$" "$$" | quote }}}
{{- end }}
{{- end }}

{{- define "odradek.secretMounts" -}}
{{- if .Values.tls.secretName }}
- {name: tls, mountPath: /etc/odradek/tls, readOnly: true}
{{- end }}
{{- if .Values.auth.secretName }}
- {name: users, mountPath: /etc/odradek/users, readOnly: true}
{{- end }}
{{- end }}

{{- define "odradek.secretVolumes" -}}
{{- with .Values.tls.secretName }}
- name: tls
  secret:
    secretName: {{ quote . }}
    defaultMode: 288  # 0440
    items:
      - {key: {{ $.Values.tls.keystoreKey | quote }}, path: node.pem}
      - {key: {{ $.Values.tls.caKey | quote }}, path: ca.pem}
{{- end }}
{{- with .Values.auth.secretName }}
- name: users
  secret:
    secretName: {{ quote . }}
    defaultMode: 288
{{- end }}
{{- end }}
