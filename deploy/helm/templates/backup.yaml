{{- /* Runs `backup create --every` or `standby follow`. With --reuse-values from an earlier chart, the defaults are missing. */}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.run }}
{{- if eq (empty $backup.location) (empty $backup.claimName) }}
{{- fail "backup.run needs exactly one of backup.location and backup.claimName" }}
{{- end }}
{{- $account := $backup.serviceAccount | default dict }}
{{- if and $account.name $account.annotations }}
{{- fail "give only one of backup.serviceAccount.name and its annotations: the chart changes no account that exists" }}
{{- end }}
{{- $name := print (include "odradek.name" .) "-backup" }}
{{- /* A folder in the volume, whose root may have lost+found. */}}
{{- $location := $backup.location | default "/backups/data" | replace "$" "$$" }}
{{- $follows := eq $backup.run "follow" }}
{{- $user := $follows | ternary (first .Values.auth.superUsers) ($backup.user | default "backup") }}
{{- /* Not the labels of the nodes, which the services select. */}}
{{- $selector := dict "app.kubernetes.io/name" "odradek-backup" "app.kubernetes.io/instance" .Release.Name }}
{{- if not $account.name }}
# An account of its own, so that the nodes have no access to the bucket.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "odradek.labels" . | nindent 4 }}
  annotations: {{ $account.annotations | default dict | toJson }}
automountServiceAccountToken: false
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "odradek.labels" . | nindent 4 }}
spec:
  replicas: 1
  # Two pods would wait for each other's lock, or for the volume.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge (deepCopy $selector) .Values.podLabels | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      serviceAccountName: {{ $account.name | default $name | quote }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      containers:
        - name: odradek
          image: {{ .Values.image | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          command:
            {{- if $follows }}
            # `follow` exits when a promotion begins. The container stays, because the promotion may run in it.
            - sh
            - -ec
            - |
              trap 'kill $!; wait $! || :; exit 0' TERM
              odradek standby follow "$0" &
              wait $!
              sleep infinity &
              wait $!
            - {{ quote $location }}
            {{- else }}
            - odradek
            - backup
            - create
            - {{ quote $location }}
            - --every={{ $backup.every | default "30s" }}
            - --keep={{ $backup.keep | default 14 }}
            {{- end }}
          {{- with $backup.secretName }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            - {name: ODRADEK_SERVER, value: "{{ include "odradek.service" . }}:50051"}
            {{- if .Values.tls.secretName }}
            - {name: ODRADEK_TLS_CA, value: /etc/odradek/tls/ca.pem}
            {{- end }}
            {{- if .Values.auth.secretName }}
            - {name: ODRADEK_USERNAME, value: {{ quote $user }}}
            - {name: ODRADEK_PASSWORD_FILE, value: /etc/odradek/users/password}
            {{- end }}
            {{- range $variable, $value := $backup.env }}
            - {name: {{ quote $variable }}, value: {{ $value | replace "$" "$$" | quote }}}
            {{- end }}
          resources: {{ $backup.resources | default dict | toJson }}
          securityContext: {{ include "odradek.restricted" . }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if $backup.claimName }}
            - {name: backups, mountPath: /backups}
            {{- end }}
            {{- include "odradek.secretMounts" . | trim | nindent 12 }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- with $backup.claimName }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        # Neither the nodes' key nor the passwords of other users.
        {{- with .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 288  # 0440
            items:
              - {key: {{ quote $.Values.tls.caKey }}, path: ca.pem}
        {{- end }}
        {{- with .Values.auth.secretName }}
        - name: users
          secret:
            secretName: {{ quote . }}
            defaultMode: 288
            items:
              - {key: {{ quote $user }}, path: password}
        {{- end }}
{{- end }}
