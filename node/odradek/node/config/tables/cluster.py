"""The broker settings for the node and its roles, controllers, topic creation, and the gRPC and HTTP listeners."""

from odradek.node.config.row import (
    CLUSTER_WIDE,
    NOT_APPLICABLE,
    NOT_IMPLEMENTED,
    ONLY_DEFAULT,
    SUPPORTED,
    Row,
)

ROWS = (
    Row("alter.config.policy.class.name", "CLASS", None, "", ONLY_DEFAULT),
    Row("auto.create.topics.enable", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether the cluster creates a missing topic automatically when a Kafka client asks for it."),
    Row("auto.leader.rebalance.enable", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether the controller moves each partition's leadership back to its preferred replica, the first in"
        " its list of replicas."),
    Row("broker.heartbeat.interval.ms", "INT", "250", ">=1", SUPPORTED,
        doc="How often a broker sends a heartbeat to the controller (Apache Kafka: 2000). A machine that does not"
        " answer at all is taken out of service after six intervals, and no sooner than after 1.5 s."),
    Row("broker.id", "INT", "-1", "", SUPPORTED,
        doc="Older name of node.id. If both are set, they must be equal."),
    Row("broker.rack", "STRING", None, "", SUPPORTED,
        doc="Name of the server rack or availability zone in which this node runs. The cluster puts a partition's"
        " replicas in different racks where possible."),
    Row("broker.session.timeout.ms", "INT", "6500", ">=1", SUPPORTED,
        doc="Time without a heartbeat after which the controller takes a broker out of service (Apache Kafka: 9000)."),
    Row("config.providers", "LIST", "", "", SUPPORTED, CLUSTER_WIDE,
        doc="Names that you choose for config providers, which keep passwords out of the settings file. At startup,"
        " a provider replaces placeholders in other settings with text from a file or an environment variable."),
    Row("controlled.shutdown.enable", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether a node hands the leadership of its partitions to other nodes before it shuts down."),
    Row("controller.listener.names", "LIST", None, "nonempty", SUPPORTED,
        doc="Names of the listeners on which controllers accept connections from other nodes."),
    Row("controller.performance.always.log.threshold.ms", "LONG", "2000", ">=0", NOT_APPLICABLE, is_internal=True),
    Row("controller.performance.sample.period.ms", "LONG", "60000", ">=100", NOT_APPLICABLE, is_internal=True),
    Row("controller.quorum.append.linger.ms", "INT", "25", ">=0", NOT_IMPLEMENTED),
    Row("controller.quorum.auto.join.enable", "BOOLEAN", "false", "", SUPPORTED,
        doc="Whether a controller that joins through controller.quorum.bootstrap.servers automatically becomes a"
        " voter. If false, the controller only copies the metadata until you run `odradek cluster voters add`."),
    Row("controller.quorum.bootstrap.servers", "LIST", "", "", SUPPORTED,
        doc="Addresses of controllers, as `host:port`, that a node contacts to find its cluster."),
    Row("controller.quorum.election.backoff.max.ms", "INT", "1000", ">=0", NOT_IMPLEMENTED),
    Row("controller.quorum.election.timeout.ms", "INT", "1000", ">=0", NOT_IMPLEMENTED),
    Row("controller.quorum.fetch.max.bytes", "INT", "1048576", ">=1", NOT_IMPLEMENTED),
    Row("controller.quorum.fetch.snapshot.max.bytes", "INT", "1048576", ">=1", NOT_IMPLEMENTED),
    Row("controller.quorum.fetch.timeout.ms", "INT", "2000", ">=10", SUPPORTED,
        doc="Time without a message from the active controller after which the voters elect a new one. Each"
        " coordinator shard also has an elected leader, which the voters replace after three times this timeout."),
    Row("controller.quorum.request.timeout.ms", "INT", "2000", ">=0", NOT_IMPLEMENTED),
    Row("controller.quorum.retry.backoff.ms", "INT", "20", ">=0", NOT_IMPLEMENTED),
    Row("controller.quorum.voters", "LIST", "", "", SUPPORTED,
        doc="The voting controllers of the cluster, each as `id@host:port`. This is Kafka's older alternative to"
        " controller.quorum.bootstrap.servers."),
    Row("controller.quota.window.num", "INT", "11", ">=1", SUPPORTED,
        doc="Number of time windows over which a client can save unused controller_mutation_rate quota for a burst."
        " That quota limits how fast a client creates and deletes partitions."),
    Row("controller.quota.window.size.seconds", "INT", "1", ">=1", SUPPORTED,
        doc="Length of each time window that controller.quota.window.num counts."),
    Row("controller.socket.timeout.ms", "INT", "30000", "", NOT_IMPLEMENTED),
    Row("create.topic.policy.class.name", "CLASS", None, "", ONLY_DEFAULT),
    Row("default.replication.factor", "INT", "1", "", SUPPORTED,
        doc="Number of replicas (copies) of each partition of a new topic, unless the client specifies a number."
        " If this is not set, a topic gets a replica on each host, up to three. In a cluster that began before release"
        " 0.6.0, only the topics of queues do."),
    Row("delete.topic.enable", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether topics can be deleted."),
    Row("initial.broker.registration.timeout.ms", "INT", "60000", "", SUPPORTED,
        doc="How long a starting node tries to join its cluster by contacting the active controller. After this"
        " time, the node gives up and exits."),
    Row("inter.broker.listener.name", "STRING", None, "", SUPPORTED,
        doc="Name of the listener that brokers use to reach each other."),
    Row("internal.metadata.delete.delay.millis", "LONG", "60000", "", NOT_APPLICABLE, is_internal=True),
    Row("internal.metadata.log.segment.bytes", "INT", None, "", NOT_APPLICABLE, is_internal=True),
    Row("internal.metadata.max.batch.size.in.bytes", "INT", "8388608", "", NOT_APPLICABLE, is_internal=True),
    Row("kafka.metrics.polling.interval.secs", "INT", "10", ">=1", NOT_APPLICABLE),
    Row("kafka.metrics.reporters", "LIST", "", "", NOT_APPLICABLE),
    Row("leader.imbalance.check.interval.seconds", "LONG", "300", ">=1", SUPPORTED,
        doc="How often the controller checks whether it can move leadership back to the preferred replicas."),
    Row("metadata.log.max.record.bytes.between.snapshots", "LONG", "20971520", ">=1", NOT_IMPLEMENTED,
        doc="Bytes of metadata records after which the node takes a snapshot."),
    Row("metadata.log.max.snapshot.interval.ms", "LONG", "3600000", ">=0", NOT_IMPLEMENTED),
    Row("metadata.log.segment.bytes", "INT", "1073741824", ">=8388608", NOT_APPLICABLE),
    Row("metadata.log.segment.ms", "LONG", "604800000", "", NOT_APPLICABLE),
    Row("metadata.max.idle.interval.ms", "INT", "500", ">=0", NOT_APPLICABLE),
    Row("metadata.max.retention.bytes", "LONG", "104857600", "", NOT_APPLICABLE),
    Row("metadata.max.retention.ms", "LONG", "604800000", "", NOT_APPLICABLE),
    Row("metric.reporters", "LIST", "org.apache.kafka.common.metrics.JmxReporter", "", NOT_APPLICABLE, CLUSTER_WIDE),
    Row("metrics.num.samples", "INT", "2", ">=1", NOT_APPLICABLE),
    Row("metrics.recording.level", "STRING", "INFO", "", NOT_APPLICABLE),
    Row("metrics.sample.window.ms", "LONG", "30000", ">=1", NOT_APPLICABLE),
    Row("node.id", "INT", None, ">=0", SUPPORTED,
        doc="ID of this node, which must be unique in the cluster."),
    Row("num.partitions", "INT", "1", ">=1", SUPPORTED,
        doc="Number of partitions of a new topic, unless the client specifies a number."),
    Row("odradek.amqp.authorization", "STRING", "auto", "auto|exchange|queue", SUPPORTED, CLUSTER_WIDE,
        doc="With `queue` and an authorizer, AMQP's exchanges route nothing until this is set to `exchange`. A cluster"
        " gets `queue` if it has ACLs and bindings from release 0.4.0, which were made for a stricter rule. `auto`"
        " acts as `exchange`."),
    Row("odradek.amqp.default.host", "STRING", "127.0.0.1", "nonempty", SUPPORTED,
        doc="Host on which a node listens if it serves AMQP without odradek.amqp.listener being set. The container"
        " image sets 0.0.0.0, because a published port does not reach the container's loopback. If no Kafka"
        " listener has all addresses, the host of the first one replaces 0.0.0.0."),
    Row("odradek.amqp.consumer.timeout.ms", "LONG", "0", ">=0", SUPPORTED, CLUSTER_WIDE,
        doc="How long an AMQP client may hold a message without acknowledging it. The node then closes its channel, and"
        " the message is delivered again. 0 means no limit. `x-consumer-timeout` of the consumer or the queue, and a"
        " policy's `consumer-timeout`, take precedence."),
    Row("odradek.amqp.default.queue.type", "STRING", "classic", "classic|quorum", SUPPORTED, CLUSTER_WIDE,
        doc="Type of a new, durable AMQP queue that is declared without `x-queue-type`, unless its virtual host has a"
        " default of its own. It is RabbitMQ's `default_queue_type`. Existing queues keep their type."),
    Row("odradek.amqp.hold.tasks", "BOOLEAN", "true", "", SUPPORTED, CLUSTER_WIDE,
        doc="Whether a Celery task with an `eta` or a `countdown` stays in its queue until it is due. If false, a"
        " worker gets the task at once and keeps it in memory, as with RabbitMQ. A change applies to tasks that are"
        " published afterwards."),
    Row("odradek.amqp.listener", "STRING", "", "", SUPPORTED,
        doc="Address for RabbitMQ clients (AMQP 0-9-1), as `host:port`. An empty value disables AMQP. A new node"
        " without process.roles and without security listens on 127.0.0.1:5672."),
    Row("odradek.amqp.max.bindings", "INT", "100000", ">=0", SUPPORTED,
        doc="Maximum number of AMQP bindings in the cluster. At the limit, this node rejects new bindings."),
    Row("odradek.amqp.max.queues", "INT", "20000", ">=0", SUPPORTED,
        doc="Maximum number of AMQP and SQS queues in the cluster. The cluster can also have at most this many"
        " exchanges."),
    Row("odradek.amqp.required", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether the node exits if it cannot open the configured odradek.amqp.listener. If false, the node uses"
        " a free port instead, or starts without AMQP."),
    Row("odradek.aws.account", "STRING", "000000000000", "", SUPPORTED,
        doc="Account id, of 12 digits, in the URLs and ARNs of SQS queues and SNS topics. Give all nodes the same"
        " value. A URL or an ARN with another account finds the same queue or topic."),
    Row("odradek.aws.default.host", "STRING", "127.0.0.1", "nonempty", SUPPORTED,
        doc="Host on which a node listens if it serves SQS and SNS without odradek.aws.listener being set. It works"
        " like odradek.amqp.default.host."),
    Row("odradek.aws.listener", "STRING", "", "", SUPPORTED,
        doc="Address for clients of SQS and SNS, as `host:port`. An empty value disables both. A new node without"
        " process.roles and without security listens on 127.0.0.1:9324."),
    Row("odradek.aws.region", "STRING", "", "", SUPPORTED,
        doc="Region in the ARNs of SQS queues and SNS topics. If it is empty, each client sees its own region, and"
        " definitions use us-east-1. Give all nodes the same value. Clients of all regions find the same queues and"
        " topics."),
    Row("odradek.aws.required", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether the node exits if it cannot open the configured odradek.aws.listener. If false, the node uses"
        " a free port instead, or starts without SQS and SNS."),
    Row("odradek.cluster.id", "STRING", None, "", SUPPORTED,
        doc="ID to give a new cluster, random by default. A node does not start if its data belongs to a cluster"
        " with a different ID."),
    Row("odradek.coordinator.shards", "INT", "8", "1..1024", SUPPORTED,
        doc="Number of coordinator shards, the logs in which the controllers store groups, committed offsets and"
        " transactions. Give all controllers the same value. The number is fixed once the cluster exists."),
    Row("odradek.definitions", "STRING", "", "", SUPPORTED,
        doc="A definitions file in JSON or YAML, such as an export of RabbitMQ, or a folder of such files. At each"
        " start, the node creates what the cluster lacks of them before it serves clients. It applies edits of the"
        " files, and keeps what was changed only in the cluster. It does not start if an entry is invalid or"
        " unsupported."),
    Row("odradek.grpc.advertised.listener", "STRING", "", "", SUPPORTED,
        doc="Address that gRPC clients are told to use for this node, as `host:port`. The default is"
        " odradek.grpc.listener."),
    Row("odradek.grpc.internal.listener", "STRING", "", "", SUPPORTED,
        doc="Address of a second gRPC listener, as `host:port`, for clients inside the cluster's network. A client"
        " that connects to this listener is told to use the second listener on the other nodes too. If you give"
        " 0.0.0.0 as the host, clients are told to connect to the machine's host name. Both gRPC listeners have the"
        " same security settings."),
    Row("odradek.grpc.listener", "STRING", "", "", SUPPORTED,
        doc="Address of the gRPC listener, as `host:port`. An empty value disables gRPC. A node without"
        " process.roles uses port 50051 by default."),
    Row("odradek.grpc.required", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether the node exits if the address in odradek.grpc.listener is already in use. If false, the node"
        " starts without gRPC."),
    Row("odradek.http.advertised.port", "INT", "0", "0..65535", SUPPORTED,
        doc="Port that the `odradek` command uses to reach the schema registry. Set it if a container publishes the"
        " HTTP listener on a different port. With 0, or if the command connects through"
        " odradek.grpc.internal.listener, the command uses the port of odradek.http.listener."),
    Row("odradek.http.api", "STRING", "auto", "auto|off|read-only|read-write", SUPPORTED,
        doc="Whether the web console and the HTTP API are off, can only read, or can also make changes. `auto` means"
        " `read-write` if the HTTP listener requires authentication or has a loopback address such as 127.0.0.1, and"
        " `read-only` otherwise. However, if the HTTP listener requires no authentication, `auto` means `off` for"
        " clients on other machines, and for all clients if other listeners require authentication."
        " In a cluster created before Odradek 0.3.0, the default is `off` on nodes that set"
        " odradek.http.listener."),
    Row("odradek.http.api.default", "STRING", "auto", "auto|read-only|read-write", SUPPORTED,
        doc="Value to use if odradek.http.api is not set. A cluster created before 0.3.0 ignores this setting, so that"
        " upgrading such a cluster does not turn on its console unexpectedly."),
    Row("odradek.http.hosts", "LIST", "", "", SUPPORTED,
        doc="Additional host names that clients may use in URLs of the console and the HTTP API. IP addresses,"
        " localhost and the node's own names are always allowed."),
    Row("odradek.http.listener", "STRING", "", "", SUPPORTED,
        doc="Address for the console, the HTTP API, metrics and health checks, as `host:port`. An empty value"
        " disables HTTP. A node without process.roles uses 127.0.0.1:9644 by default."),
    Row("odradek.http.metrics.clients", "LIST", "", "", SUPPORTED,
        doc="Metrics that the node asks Kafka clients to send every 30 seconds. Give prefixes of metric names, or"
        " `*` for all metrics."),
    Row("odradek.http.metrics.partitions", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether the metrics include a separate value for each partition. Set it to false to make scrapes"
        " smaller."),
    Row("odradek.http.required", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether the node exits if it cannot open the configured odradek.http.listener. If false, the node uses"
        " a free port instead, or starts without HTTP. If false and you run several processes with `odradek start"
        " --processes`, only the first process serves HTTP."),
    Row("odradek.log.format", "STRING", "text", "text|json", SUPPORTED,
        doc="Format of the node's log messages. With `json`, each line is one JSON object."),
    Row("odradek.processes", "STRING", "1", "", SUPPORTED,
        doc="Number of broker processes that `odradek start` runs on this host, or `auto` for one per CPU core."),
    Row("odradek.processes.port.step", "INT", "10", "1..10000", SUPPORTED,
        doc="Amount by which each process's ports exceed those of the previous process, if odradek.processes is above"
        " 1."),
    Row("odradek.processes.spread.connections", "BOOLEAN", "true", "", SUPPORTED,
        doc="Whether all processes take turns at the connections of AMQP, SQS and SNS, if odradek.processes is above"
        " 1. If false, the first process serves them all, which is faster for a few clients."),
    Row("odradek.reassignment.throttled.rate", "LONG", "9223372036854775807", ">=1", SUPPORTED, CLUSTER_WIDE,
        doc="Maximum bytes per second that a node sends when partitions move between nodes. The same limit applies"
        " to the bytes that a node receives for such moves."),
    Row("odradek.schema.registry", "STRING", "auto", "auto|auto-write|off|read-only|read-write", SUPPORTED,
        doc="Whether the schema registry is off, only serves schemas, or also accepts changes. With `auto`, the"
        " registry allows the same access as odradek.http.api. `auto-write` differs from `auto` in one case: with"
        " odradek.http.api=auto in a cluster without authentication, the registry serves schemas to anyone and accepts"
        " their changes, also from other machines."),
    Row("odradek.storage.open.files.max", "INT", "16384", ">=16", SUPPORTED,
        doc="Maximum number of partition files that the node keeps open. It opens other files on demand. The"
        " files get a quarter of `ulimit -n`, and up to three quarters while connections do not need them."),
    Row("process.roles", "LIST", None, "n:broker|controller", SUPPORTED,
        doc="Roles of this node: broker, controller or both."),
    Row("producer.purgatory.purge.interval.requests", "INT", "1000", "", NOT_APPLICABLE),
    Row("security.inter.broker.protocol", "STRING", "PLAINTEXT", "PLAINTEXT|SSL|SASL_PLAINTEXT|SASL_SSL", SUPPORTED,
        doc="Alternative to inter.broker.listener.name: brokers reach each other through the listener that is named"
        " after this security protocol. Do not set both settings."),
    Row("server.max.startup.time.ms", "LONG", "9223372036854775807", ">=0", NOT_APPLICABLE, is_internal=True),
    Row("unclean.leader.election.enable", "BOOLEAN", "false", "", SUPPORTED, CLUSTER_WIDE,
        doc="Default of the topic setting unclean.leader.election.enable."),
    Row("unclean.leader.election.interval.ms", "LONG", "300000", ">=1", NOT_IMPLEMENTED, is_internal=True),
    Row("unstable.api.versions.enable", "BOOLEAN", "false", "", NOT_IMPLEMENTED, is_internal=True),
    Row("unstable.feature.versions.enable", "BOOLEAN", "false", "", NOT_IMPLEMENTED, is_internal=True),
)  # fmt: skip
