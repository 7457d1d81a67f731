{{- range $component, $name := include "odradek.sets" . | fromYaml }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "odradek.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "odradek.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
{{- end }}
