{{- /*
The trial start: a cluster of one node, on loopback and an empty folder. If it does not start, Helm changes nothing.

A rollout that stops at its first pod is not safe enough: Kubernetes may recreate any deleted pod from the new template.
With --reuse-values from an earlier chart, `trialStart` is missing.
*/}}
{{- if ne (toString .Values.trialStart) "false" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "odradek.name" . }}-trial
  labels:
    {{- include "odradek.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      # Not the labels of the nodes, which the services select. The proxy of a service mesh would keep the Job from ending.
      labels:
        {{- merge (dict "sidecar.istio.io/inject" "false") .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- merge (dict "linkerd.io/inject" "disabled") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- /* An account that this upgrade creates does not exist yet. */}}
      {{- with include "odradek.account" . }}
      {{- if or (not $.Values.serviceAccount.create) (lookup "v1" "ServiceAccount" $.Release.Namespace .) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- end }}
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
          # A node logs to stderr, and writes to stdout once it serves. It ends with the container.
          command:
            - sh
            - -ec
            - |
              printenv SERVER_PROPERTIES >/tmp/server.properties
              listeners=CLIENT://127.0.0.1:9092,REPLICATION://127.0.0.1:9094,CONTROLLER://127.0.0.1:9093
              (odradek start --config /tmp/server.properties --processes 1 \
                --set node.id=0 --set process.roles=broker,controller \
                --set listeners="$listeners" --set advertised.listeners="$listeners" \
                --set controller.quorum.bootstrap.servers= --set controller.quorum.voters=0@127.0.0.1:9093 &
              ) | grep -q .
          {{- with (.Values.tieredStorage).secretName }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            {{- include "odradek.settingsVariable" . | nindent 12 }}
            - {name: KAFKA_ODRADEK_GRPC_LISTENER, value: "127.0.0.1:50051"}
            - {name: KAFKA_ODRADEK_HTTP_LISTENER, value: "127.0.0.1:9644"}
            {{- if (.Values.amqp).enabled }}
            - {name: KAFKA_ODRADEK_AMQP_LISTENER, value: "127.0.0.1:5672"}
            {{- end }}
            {{- if (.Values.aws).enabled }}
            - {name: KAFKA_ODRADEK_AWS_LISTENER, value: "127.0.0.1:9324"}
            {{- end }}
            {{- with include "odradek.storeVariables" . }}
            {{- trim . | nindent 12 }}
            {{- end }}
          # Not those of a broker, for which the machines may have no room. Some namespaces require limits.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {cpu: 1, memory: 512Mi}
          securityContext: {{ include "odradek.restricted" . }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/odradek}
            - {name: tmp, mountPath: /tmp}
            {{- include "odradek.secretMounts" . | trim | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        {{- include "odradek.secretVolumes" . | trim | nindent 8 }}
{{- end }}
