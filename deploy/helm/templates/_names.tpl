{{/* The name of the brokers' StatefulSet and service, and the prefix of all others. */}}
{{- define "odradek.name" -}}
{{- if and (contains "odradek" .Release.Name) (regexMatch "^[a-z]" .Release.Name) -}}
{{ .Release.Name | replace "." "-" }}
{{- else -}}
odradek-{{ .Release.Name | replace "." "-" }}
{{- end -}}
{{- end }}

{{/* The DNS name of the service for clients. */}}
{{- define "odradek.service" -}}
{{ include "odradek.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS name of a pod is its name, a dot and this. */}}
{{- define "odradek.domain" -}}
{{ include "odradek.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The StatefulSets, as YAML: the name of each by its component. */}}
{{- define "odradek.sets" -}}
broker: {{ include "odradek.name" . }}
{{- if .Values.separateRoles }}
controller: {{ include "odradek.name" . }}-controller
{{- end }}
{{- end }}

{{/* The service account of the pods, or nothing. With --reuse-values, what an earlier chart lacked is missing: hence the parentheses. */}}
{{- define "odradek.account" -}}
{{- if (.Values.serviceAccount).name -}}
{{ .Values.serviceAccount.name }}
{{- else if (.Values.serviceAccount).create -}}
{{ include "odradek.name" . }}
{{- end -}}
{{- end }}

{{- define "odradek.selector" -}}
app.kubernetes.io/name: odradek
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "odradek.labels" -}}
{{ include "odradek.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}
