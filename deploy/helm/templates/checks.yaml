{{- /* Refuses values that are each valid by values.schema.json, but give no working cluster. */ -}}
{{- $name := include "odradek.name" . -}}
{{- $replicas := int .Values.replicas -}}
{{- $voters := int .Values.voters -}}
{{- if gt (len $name) 41 -}}
{{- fail (printf "the name %s has more than 41 characters, so the labels of its pods would be too long: choose a shorter release name" $name) -}}
{{- end -}}
{{- if and (not .Values.separateRoles) (lt $replicas $voters) -}}
{{- fail (printf "replicas=%d is less than voters=%d, and the first pods are the voters" $replicas $voters) -}}
{{- end -}}
{{- range list "default.replication.factor" "min.insync.replicas" -}}
{{- if gt (get $.Values.settings . | int) $replicas -}}
{{- fail (printf "the setting %s is more than replicas=%d: lower it in settings" . $replicas) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.auth.secretName (not .Values.tls.secretName) -}}
{{- fail "auth.secretName needs tls.secretName: the nodes know each other by their certificate" -}}
{{- end -}}
{{- $hasTokenSecret := or .Values.auth.tokenSecretKey (hasKey .Values.settings "delegation.token.secret.key") -}}
{{- if and (.Values.aws).enabled .Values.auth.secretName (not $hasTokenSecret) -}}
{{- fail "aws.enabled with auth.secretName needs auth.tokenSecretKey: the nodes derive access keys from that entry of the secret" -}}
{{- end -}}
{{- $ofPods := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "controller.quorum.voters" "controller.quorum.auto.join.enable" "odradek.grpc.listener" "odradek.grpc.advertised.listener" "odradek.http.listener" -}}
{{- range include "odradek.ownSettings" . | fromYaml | keys | concat $ofPods -}}
{{- if hasKey $.Values.settings . -}}
{{- fail (printf "the chart decides %s: remove it from settings" .) -}}
{{- end -}}
{{- end -}}
{{- if hasKey .Values.settings "odradek.amqp.listener" -}}
{{- fail "the chart decides odradek.amqp.listener: remove it from settings, and set amqp.enabled=true" -}}
{{- end -}}
{{- if hasKey .Values.settings "odradek.aws.listener" -}}
{{- fail "the chart decides odradek.aws.listener: remove it from settings, and set aws.enabled=true" -}}
{{- end -}}
{{- if hasKey .Values.settings "odradek.remote.storage.url" -}}
{{- fail "the chart decides odradek.remote.storage.url: remove it from settings, and set tieredStorage.url" -}}
{{- end -}}
{{- if and (or (.Values.tieredStorage).secretName (.Values.tieredStorage).env) (not .Values.tieredStorage.url) -}}
{{- fail "tieredStorage.secretName and tieredStorage.env need tieredStorage.url" -}}
{{- end -}}
{{- if and (.Values.definitions).configMapName (.Values.definitions).secretName -}}
{{- fail "give only one of definitions.configMapName and definitions.secretName" -}}
{{- end -}}
{{- if hasKey .Values.settings "odradek.definitions" -}}
{{- fail "the chart decides odradek.definitions: remove it from settings, and set definitions.configMapName" -}}
{{- end -}}
{{- if gt (list (.Values.rack).nodeLabel (.Values.rack).names (get .Values.settings "broker.rack") | compact | len) 1 -}}
{{- fail "give only one of rack.nodeLabel, rack.names and the setting broker.rack" -}}
{{- end -}}
{{- if and (.Values.rack).nodeLabel (not (include "odradek.account" .)) -}}
{{- fail "rack.nodeLabel needs serviceAccount.create=true or serviceAccount.name: that account gets the right to read machines" -}}
{{- end -}}
{{- if and (.Values.serviceAccount).annotations (not .Values.serviceAccount.create) -}}
{{- fail "serviceAccount.annotations needs serviceAccount.create=true: the chart changes no account that exists" -}}
{{- end -}}

{{- $brokers := list -}}
{{- range until $replicas -}}
{{- $brokers = printf "%s-%d" $name . | append $brokers -}}
{{- end -}}
{{- $controllers := list -}}
{{- range until $voters -}}
{{- $controllers = printf "%s%s-%d" $name ($.Values.separateRoles | ternary "-controller" "") . | append $controllers -}}
{{- end -}}
{{- $forced := list -}}
{{- range $pod, $options := .Values.recovery -}}
{{- if and ($options).lostDirectories (not (has $pod $brokers)) -}}
{{- fail (printf "recovery.%s.lostDirectories: the brokers are %s to %s. Name one of them, or empty the list with --set-json" $pod (first $brokers) (last $brokers)) -}}
{{- end -}}
{{- if ($options).forceVotersAt -}}
{{- if not (has $pod $controllers) -}}
{{- fail (printf "recovery.%s.forceVotersAt: the voters are %s" $pod (join ", " $controllers)) -}}
{{- end -}}
{{- if gt (int64 $options.forceVotersAt) (now | unixEpoch | add 600) -}}
{{- fail (printf "recovery.%s.forceVotersAt is in the future: give the output of `date +%%s`" $pod) -}}
{{- end -}}
{{- $forced = append $forced $pod -}}
{{- end -}}
{{- end -}}
{{- if gt (len $forced) 1 -}}
{{- fail (printf "%s would each become a cluster: set forceVotersAt to 0 for all but one" (join " and " $forced)) -}}
{{- end -}}

{{- /* What the running cluster was made with. `helm template` asks no cluster, and skips this. */ -}}
{{- $running := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-recovery") | default (lookup "v1" "ConfigMap" .Release.Namespace $name) -}}
{{- with dig "metadata" "annotations" dict $running -}}
{{- if ne (get . "odradek/separate-roles") (toString $.Values.separateRoles) -}}
{{- fail "separateRoles cannot be changed: the new voters would not have the cluster's metadata" -}}
{{- end -}}
{{- if and (ne (get . "odradek/tls") ($.Values.tls.secretName | empty | not | toString)) (ne $.Values.updateStrategy "OnDelete") -}}
{{- fail "nodes with and without TLS cannot talk to each other: set updateStrategy=OnDelete, and then delete all pods at once" -}}
{{- end -}}
{{- if lt $voters (get . "odradek/voters" | int) -}}
{{- fail (printf "voters cannot be lowered from %s: the cluster would lose its quorum" (get . "odradek/voters")) -}}
{{- end -}}
{{- end -}}
