{{- $tls := .Values.tls }}
{{- $auth := .Values.auth }}
{{- $scheme := $tls.secretName | empty | ternary "HTTP" "HTTPS" }}
{{- range $component, $name := include "odradek.sets" . | fromYaml }}
{{- $isBroker := eq $component "broker" }}
{{- $own := $isBroker | ternary $.Values $.Values.controllers }}
{{- $rack := and $isBroker $.Values.rack | default dict }}
{{- $definitions := and $isBroker $.Values.definitions | default dict }}
{{- $hasDefinitions := or $definitions.configMapName $definitions.secretName }}
{{- $selector := printf "%s\napp.kubernetes.io/component: %s" (include "odradek.selector" $) $component }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "odradek.labels" $ | nindent 4 }}
spec:
  replicas: {{ $isBroker | ternary $.Values.replicas $.Values.voters }}
  serviceName: {{ include "odradek.name" $ }}-nodes
  # The first pod cannot get ready without the others.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $.Values.updateStrategy }}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (fromYaml $selector) $.Values.podLabels | toYaml | nindent 8 }}
      {{- with $.Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with include "odradek.account" $ }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      # A service whose name begins with kafka would give variables that look like settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 65
      securityContext: {{ toJson $.Values.podSecurityContext }}
      imagePullSecrets: {{ toJson $.Values.imagePullSecrets }}
      nodeSelector: {{ toJson $.Values.nodeSelector }}
      tolerations: {{ toJson $.Values.tolerations }}
      {{- $term := dict "topologyKey" $.Values.antiAffinity.topologyKey "labelSelector" (dict "matchLabels" (fromYaml $selector)) }}
      affinity:
        podAntiAffinity:
          {{- if eq $.Values.antiAffinity.mode "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      {{- with ($.Values.rack).nodeLabel }}
      topologySpreadConstraints:
        - {topologyKey: {{ quote . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{ toJson $term.labelSelector }}}
      {{- end }}
      {{- with $rack.nodeLabel }}
      # A container of its own, so that the node never has the token.
      initContainers:
        - name: rack
          image: {{ $.Values.image | quote }}
          imagePullPolicy: {{ $.Values.imagePullPolicy }}
          command:
            - python3
            - -c
            - |
              {{- $.Files.Get "files/read_rack.py" | trim | nindent 14 }}
          args: ["$(MACHINE)", {{ quote . }}, /etc/odradek/account, /tmp/rack]
          env:
            - name: MACHINE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          resources: {{ toJson $own.resources }}
          securityContext: {{ include "odradek.restricted" $ }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: account, mountPath: /etc/odradek/account, readOnly: true}
      {{- end }}
      containers:
        - name: odradek
          image: {{ $.Values.image | quote }}
          imagePullPolicy: {{ $.Values.imagePullPolicy }}
          # The id and the roles follow from the number in the pod's name.
          command:
            - sh
            - -ec
            - |
              number=${POD_NAME##*-}
              {{- if $isBroker }}
              id=$number roles=broker advertised=CLIENT://$POD_HOST:9092,REPLICATION://$POD_HOST:9094
              {{- if not $.Values.separateRoles }}
              if [ "$number" -lt {{ $.Values.voters }} ]; then
                roles=broker,controller advertised=$advertised,CONTROLLER://$POD_HOST:9093
              fi
              {{- end }}
              {{- else }}
              id=$((900 + number)) roles=controller advertised=CONTROLLER://$POD_HOST:9093
              {{- end }}
              {{- if $rack.nodeLabel }}
              rack=$(cat /tmp/rack)
              set -- --set broker.rack="$rack"
              {{- else if $rack.names }}
              set -- {{ join " " $rack.names }}
              shift $((number % $#))
              set -- --set broker.rack="$1"
              {{- end }}
              recovery=/etc/odradek/recovery/$POD_NAME
              if [ -f "$recovery.lost-directories" ]; then
                for lost in $(cat "$recovery.lost-directories"); do set -- "$@" --lost-directory="$lost"; done
              fi
              # A forgotten value must neither drop the voters again, nor found a cluster on an empty volume.
              if [ -f "$recovery.force-voters-at" ]; then
                at=$(cat "$recovery.force-voters-at")
                used=/var/lib/odradek/force-voters-$at
                if [ $(($(date +%s) - at)) -gt 3600 ]; then
                  echo "forceVotersAt=$at is ignored: it is older than an hour" >&2
                elif [ -e "$used" ]; then
                  echo "forceVotersAt=$at is ignored: an earlier start has used it" >&2
                else
                  touch "$used"
                  sync /var/lib/odradek
                  if grep -qs '^cluster.id=.' /var/lib/odradek/data/meta.properties; then
                    set -- "$@" --force-voters
                  else
                    echo "forceVotersAt=$at is ignored: this volume has no metadata" >&2
                  fi
                fi
              fi
              printenv SERVER_PROPERTIES >/tmp/server.properties
              exec odradek start --config /tmp/server.properties "$@" \
                --set node.id="$id" --set process.roles="$roles" --set advertised.listeners="$advertised" \
                --set listeners="$(echo "$advertised" | sed "s/$POD_HOST//g")"
          {{- with and $isBroker ($.Values.tieredStorage).secretName }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            {{- include "odradek.settingsVariable" $ | nindent 12 }}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: POD_HOST, value: "$(POD_NAME).{{ include "odradek.domain" $ }}"}
            {{- if $isBroker }}
            - {name: KAFKA_ODRADEK_GRPC_ADVERTISED_LISTENER, value: "$(POD_HOST):50051"}
            {{- if ($.Values.amqp).enabled }}
            - {name: KAFKA_ODRADEK_AMQP_LISTENER, value: "0.0.0.0:5672"}
            {{- end }}
            {{- if ($.Values.aws).enabled }}
            - {name: KAFKA_ODRADEK_AWS_LISTENER, value: "0.0.0.0:9324"}
            {{- end }}
            {{- if $hasDefinitions }}
            - {name: KAFKA_ODRADEK_DEFINITIONS, value: /etc/odradek/definitions}
            {{- end }}
            {{- with include "odradek.storeVariables" $ }}
            {{- trim . | nindent 12 }}
            {{- end }}
            # For `kubectl exec POD -- odradek ...`.
            - {name: ODRADEK_SERVER, value: "$(POD_HOST):50051"}
            {{- if $tls.secretName }}
            - {name: ODRADEK_TLS_CA, value: /etc/odradek/tls/ca.pem}
            {{- end }}
            {{- if $auth.secretName }}
            - {name: ODRADEK_USERNAME, value: {{ first $auth.superUsers | quote }}}
            - {name: ODRADEK_PASSWORD_FILE, value: /etc/odradek/users/{{ first $auth.superUsers }}}
            {{- end }}
            {{- end }}
          ports:
            {{- if $isBroker }}
            - {name: kafka, containerPort: 9092}
            - {name: replication, containerPort: 9094}
            - {name: grpc, containerPort: 50051}
            {{- if ($.Values.amqp).enabled }}
            - {name: amqp, containerPort: 5672}
            {{- end }}
            {{- if ($.Values.aws).enabled }}
            - {name: aws, containerPort: 9324}
            {{- end }}
            {{- end }}
            - {name: controller, containerPort: 9093}
            - {name: http, containerPort: 9644}
          # Holds back an update or a drain until the pod's replicas are in sync. A restart would not speed that up, so it has a week.
          startupProbe:
            httpGet: {path: /healthz/in-sync, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 302400
          readinessProbe:
            httpGet: {path: /healthz/ready, port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          # This one does not fail for the lack of other nodes.
          livenessProbe:
            httpGet: {path: /healthz/live, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          {{- if $isBroker }}
          # The service still sends new connections to a deleted pod for a moment, and a node that stops refuses them.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          {{- end }}
          resources: {{ toJson $own.resources }}
          securityContext: {{ include "odradek.restricted" $ }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/odradek}
            - {name: tmp, mountPath: /tmp}
            - {name: recovery, mountPath: /etc/odradek/recovery, readOnly: true}
            {{- if $hasDefinitions }}
            - {name: definitions, mountPath: /etc/odradek/definitions, readOnly: true}
            {{- end }}
            {{- include "odradek.secretMounts" $ | trim | nindent 12 }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if $rack.nodeLabel }}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        # Optional, because a rollback to chart 1.2 deletes it while these pods still run.
        - name: recovery
          configMap: {name: {{ include "odradek.name" $ }}-recovery, optional: true}
        {{- with $definitions.configMapName }}
        - name: definitions
          configMap: {name: {{ quote . }}}
        {{- end }}
        {{- with $definitions.secretName }}
        - name: definitions
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- include "odradek.secretVolumes" $ | trim | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $own.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $own.storage.size | quote }}
{{- end }}
