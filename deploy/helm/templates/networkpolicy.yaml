{{- /*
Without passwords, whoever reaches a node may read and delete everything. Kubernetes always admits the kubelet's probes.
With --reuse-values from an earlier chart, `networkPolicy` is missing.
*/}}
{{- if not .Values.auth.secretName }}
{{- $name := include "odradek.name" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "odradek.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "odradek.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "odradek.selector" . | nindent 14 }}
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: odradek-backup
              app.kubernetes.io/instance: {{ .Release.Name | quote }}
        - podSelector:
            matchLabels:
              {{ $name }}-client: "true"
        {{- range (.Values.networkPolicy).clients }}
        - {{ toJson . }}
        {{- end }}
    {{- if .Values.serviceMonitor.enabled }}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.serviceMonitor.prometheusNamespace | default "monitoring" | quote }}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - {port: 9644}
    {{- end }}
{{- end }}
