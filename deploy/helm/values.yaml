# Built from deploy/Dockerfile. There is no public image: name the one in your registry, with its tag.
image: odradek:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Brokers. A change restarts no other pod. README.md has the commands to run before and after it.
replicas: 3
# Controllers: the first pods of `replicas`, or with `separateRoles` pods of their own. It cannot be lowered later.
voters: 3
# It cannot be changed later.
separateRoles: false

# Settings of all nodes, as in docs/operate/configuration.md. A change restarts the pods one by one. They are in the
# pods' spec, so put no passwords here. Quote a number of more than 15 digits, which Helm would round.
settings:
  default.replication.factor: 3
  min.insync.replicas: 2
  # Without `auth`, the console on port 9644 is read-only and only for `kubectl port-forward`, until this is set.
  # With `tls` alone, it refuses all calls.
  # read-only allows reading, read-write also changes, and "off" leaves only the metrics.
  # odradek.http.api: read-write
  # Producers may register schemas at port 9644 although the console is closed to them. With auto, they may not.
  odradek.schema.registry: auto-write

amqp:
  # Opens port 5672 of the brokers and the service for RabbitMQ's clients and Celery, with the same `tls` and `auth`.
  enabled: false

aws:
  # Opens port 9324 of the brokers and the service for clients of SQS and SNS, with the same `tls` and `auth`.
  enabled: false

definitions:
  # One of these: a ConfigMap, or for passwords a secret, with the files of docs/use/definitions.md. Their names end
  # with .json, .yaml or .yml. Each broker loads them when it starts. A change of their content restarts no pod.
  configMapName: ""
  secretName: ""

tls:
  # A secret with the certificate of the nodes. If it is named, every listener uses TLS.
  secretName: ""
  # Its entry with the key and the certificate in PEM, and that with the authority.
  keystoreKey: tls-combined.pem
  caKey: ca.crt
  # The subject of that certificate. With `auth`, only it may act as a node.
  subject: CN=node

auth:
  # A secret with a password under the name of each user. If it is named, clients log in with SCRAM-SHA-512, and need ACLs.
  secretName: ""
  # Users that may do everything, and further ones. They are made when the cluster is new: later, use `odradek user set`.
  superUsers: [admin]
  users: []
  # The entry of that secret that has delegation.token.secret.key. `odradek user key` and `odradek token` need it.
  tokenSecretKey: ""

networkPolicy:
  # Without `auth`, a NetworkPolicy admits only the clients that have the label NAME-client=true in the release's
  # namespace, where NAME is that of the service, and these further ones. Each may read and delete everything.
  clients: []
    # - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: billing}}
    #   podSelector: {matchLabels: {app: invoices}}

serviceMonitor:
  # For the Prometheus operator.
  enabled: false
  interval: 15s
  labels: {}
  # Without `auth`: the NetworkPolicy opens port 9644 to the pods of Prometheus in this namespace.
  prometheusNamespace: monitoring
  # With `auth`: an entry of its secret. The user needs Describe on the cluster.
  user: prometheus

backup:
  # `create` runs `odradek backup create --every` in a pod of its own. `follow` makes this cluster a standby of the
  # cluster that writes to the same location.
  run: ""
  # One of these: s3://BUCKET/PREFIX, or a PersistentVolumeClaim that exists. With a claim, the location in the pod is
  # /backups/data. A NetworkPolicy of your own must let that pod (app.kubernetes.io/name: odradek-backup) reach the
  # brokers' port 50051.
  location: ""
  claimName: ""
  # For `create`: the interval, and for how many days a backup is kept.
  every: 30s
  keep: 14
  # For `create` with `auth`: an entry of its secret. The user needs Alter on the cluster and Read on all topics.
  # `follow` logs in as the first super user.
  user: backup
  # A secret whose entries become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: ""
  # Further variables, such as AWS_REGION and AWS_ENDPOINT_URL.
  env: {}
  serviceAccount:
    # An account that exists. Without it, the chart creates one with these annotations, such as a cloud role.
    name: ""
    annotations: {}
  resources:
    requests: {cpu: 100m, memory: 256Mi}

tieredStorage:
  # s3://BUCKET/PREFIX, for the old records of topics with remote.storage.enable. It cannot be changed while one exists.
  url: ""
  # A secret whose entries become variables of the brokers, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a
  # cloud role, use `serviceAccount` instead.
  secretName: ""
  # Further variables, such as AWS_REGION and AWS_ENDPOINT_URL.
  env: {}

storage:
  size: 10Gi
  # Empty means the default class.
  className: ""
resources:
  requests: {cpu: 250m, memory: 256Mi}

# With `separateRoles`, these replace `storage` and `resources` for the controllers.
controllers:
  storage:
    size: 2Gi
    className: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}

serviceAccount:
  # Without either of these, the pods have the namespace's default account. `name` alone names one that exists.
  create: false
  name: ""
  # For the account that the chart creates, such as a cloud role for the bucket of `tieredStorage`.
  annotations: {}

# The `broker.rack` of each broker, by one of these.
rack:
  # A label of the pod's machine, such as topology.kubernetes.io/zone. It needs `serviceAccount`, and adds a
  # ClusterRole. A pod does not start on a machine without the label. Afterwards, run `odradek cluster rebalance`.
  nodeLabel: ""
  # The racks of pod 0, 1 and so on, repeated for further pods. This does not place the pods.
  names: []

# Options for the next start of single pods, after a loss. A change restarts no pod. README.md has the steps.
recovery: {}
  # odradek-0:
  #   lostDirectories: [ID]      # --lost-directory
  #   forceVotersAt: 1767225600  # --force-voters, for one start in the hour after this output of `date +%s`

antiAffinity:
  # `required` keeps two pods of one role off the same machine. `preferred` allows it if there is no other place.
  mode: required
  topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Before an upgrade changes anything, a Job starts a throwaway node with the new image, settings and secrets.
trialStart: true
# With `OnDelete`, a pod gets a change only when you delete it.
updateStrategy: RollingUpdate
clusterDomain: cluster.local
