# Prometheus alert rules for Odradek. `promtool test rules alerts.test.yaml` tests them.
#
# Each runbook_url is a path in the repository: put the address of your copy of it in front.
# Series with Kafka's names are joined with one of Odradek's, so that the rules ignore Apache Kafka in the same Prometheus.
# Where another node may report a series next, the rule drops the node's labels, so that `for` does not start again.
groups:
  - name: odradek-nodes
    rules:
      # A voter behind a cut link knows no active controller, although the others have one.
      - alert: OdradekNoController
        expr: |
          odradek_raft_leader{group="0"} == -1
          unless on (job, instance) (ALERTS{alertname="OdradekLinkCut"} and on (job) odradek_raft_is_leader{group="0"} == 1)
          or absent(odradek_broker_up)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance \"Prometheus\" }} knows no active controller."
          runbook_url: docs/operate/alerts.md#odradeknocontroller

      # Raft group 0 has the metadata, and the others are the coordinator shards.
      - alert: OdradekShardWithoutLeader
        expr: |
          count without (group) (
            max without (instance, pod) (odradek_raft_leader{group!="0"}) == -1
            unless ignoring (group) max without (instance, pod) (odradek_raft_leader{group="0"}) == -1
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Coordinator shards without a leader: {{ $value }}."
          runbook_url: docs/operate/alerts.md#odradekshardwithoutleader

      # A node that is down is unreachable too, so the peer must answer Prometheus.
      - alert: OdradekLinkCut
        expr: |
          odradek_peer_unreachable == 1
          and on (job, peer) label_replace(odradek_node_in_service, "peer", "$1", "node_id", "(.+)")
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node_id }} cannot reach node {{ $labels.peer }} at {{ $labels.address }}, although both run.
          runbook_url: docs/operate/alerts.md#odradeklinkcut

      # A broker at either end of a cut link has the alert above instead.
      - alert: OdradekBrokerDown
        expr: |
          max without (instance, pod) (odradek_broker_up) == 0
          unless on (job, node_id) ALERTS{alertname="OdradekLinkCut"}
          unless on (job, node_id) label_replace(ALERTS{alertname="OdradekLinkCut"}, "node_id", "$1", "peer", "(.+)")
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Broker {{ $labels.node_id }} does not serve clients.
          runbook_url: docs/operate/alerts.md#odradekbrokerdown

      - alert: OdradekVoterDown
        expr: max without (instance, pod) (odradek_voter_up) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Voter {{ $labels.node_id }} does not answer the active controller.
          runbook_url: docs/operate/alerts.md#odradekvoterdown

      - alert: OdradekCertificateExpires
        expr: odradek_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels:
          severity: warning
        annotations:
          summary: The certificate of the listener {{ $labels.listener }} of {{ $labels.instance }} has less than 30 days left.
          runbook_url: docs/operate/alerts.md#odradekcertificateexpires

  - name: odradek-partitions
    rules:
      - alert: OdradekPartitionsOffline
        expr: |
          max without (instance, pod) (
            kafka_controller_kafkacontroller_offlinepartitionscount and on (job, instance) odradek_node_info
          ) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Partitions without a leader: {{ $value }}."
          runbook_url: docs/operate/alerts.md#odradekpartitionsoffline

      - alert: OdradekPartitionsUnderMinIsr
        expr: |
          sum without (instance, pod) (
            kafka_server_replicamanager_underminisrpartitioncount and on (job, instance) odradek_node_info
          ) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Partitions that reject writes with acks=all: {{ $value }}."
          runbook_url: docs/operate/alerts.md#odradekpartitionsunderminisr

      - alert: OdradekPartitionsUnderReplicated
        expr: |
          sum without (instance, pod) (
            kafka_server_replicamanager_underreplicatedpartitions and on (job, instance) odradek_node_info
          ) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Partitions with a replica that is not in sync: {{ $value }}."
          runbook_url: docs/operate/alerts.md#odradekpartitionsunderreplicated

  - name: odradek-disks
    rules:
      - alert: OdradekDiskFailed
        expr: odradek_log_directory_online == 0
        labels:
          severity: critical
        annotations:
          summary: The log directory {{ $labels.directory }} of {{ $labels.instance }} is offline.
          runbook_url: docs/operate/alerts.md#odradekdiskfailed

      - alert: OdradekDiskTakesNoWrites
        expr: |
          (odradek_log_directory_writable == 0 and odradek_log_directory_online == 1)
          or odradek_raft_log_writable == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.directory }} on {{ $labels.instance }} is full or hangs.
          runbook_url: docs/operate/alerts.md#odradekdisktakesnowrites

      # A disk that hangs is slow too, and has the alert above.
      - alert: OdradekDiskSlow
        expr: odradek_log_directory_slow_sync_seconds > 0 and odradek_log_directory_writable == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.directory }} on {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync.
          runbook_url: docs/operate/alerts.md#odradekdiskslow

      - alert: OdradekDiskSpaceLow
        expr: odradek_log_directory_free_bytes / odradek_log_directory_size_bytes < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.directory }} is free on {{ $labels.instance }}."
          runbook_url: docs/operate/alerts.md#odradekdiskspacelow

      - alert: OdradekCompactionFails
        expr: increase(odradek_compaction_failures_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} could not compact a log."
          runbook_url: docs/operate/alerts.md#odradekcompactionfails

  - name: odradek-consumers
    rules:
      # The average bridges a rebalance, and a scrape that had no time to search. A partition without a commit has no
      # current offset. Kafka's console consumer never commits.
      - alert: OdradekGroupStalled
        expr: |
          count without (instance, pod, partition) (
            avg_over_time(odradek_group_has_unread{consumergroup!~"console-consumer-[0-9]+"}[3m]) > 0.5
            unless changes(kafka_consumergroup_current_offset[5m]) > 0
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Group {{ $labels.consumergroup }} has unread records in {{ $labels.topic }}, and commits nothing.
          runbook_url: docs/operate/alerts.md#odradekgroupstalled

      - alert: OdradekRebalanceStuck
        expr: odradek_group_oldest_rebalance_seconds > 120
        labels:
          severity: warning
        annotations:
          summary: A {{ $labels.type }} group has been rebalancing for {{ $value | humanizeDuration }}.
          runbook_url: docs/operate/alerts.md#odradekrebalancestuck

      - alert: OdradekTransactionHangs
        expr: max without (instance, pod) (odradek_transaction_overdue_seconds) > 60
        labels:
          severity: warning
        annotations:
          summary: A transaction is unfinished {{ $value | humanizeDuration }} after its timeout.
          runbook_url: docs/operate/alerts.md#odradektransactionhangs

      - alert: OdradekQueueBacklog
        expr: max without (instance, pod, topic, partition) (odradek_queue_oldest_ready_seconds{expiring!="true"}) > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A message of queue {{ $labels.queue }} has waited {{ $value | humanizeDuration }} for a worker.
          runbook_url: docs/operate/alerts.md#odradekqueuebacklog

      # A queue that drops its oldest messages is usually meant to be full.
      - alert: OdradekQueueFull
        expr: |
          sum without (instance, pod, topic, partition, overflow) (odradek_queue_full_partitions{overflow!="drop-head"})
          > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Queue {{ $labels.queue }} is full, and refuses publishers.
          runbook_url: docs/operate/alerts.md#odradekqueuefull

      - alert: OdradekQueueBlockedByKey
        expr: sum without (instance, pod, topic, partition) (odradek_queue_blocked_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The messages of one key keep the ordered queue {{ $labels.queue }} from reaching other keys.
          runbook_url: docs/operate/alerts.md#odradekqueueblockedbykey

      # A time also shows what happened before a queue's first scrape, which the increase of a counter would miss.
      - alert: OdradekQueueMessagesFail
        expr: |
          max without (instance, pod, topic, partition) (odradek_queue_last_failure_timestamp_seconds > 0)
          > time() - 3600
        labels:
          severity: warning
        annotations:
          summary: Messages of queue {{ $labels.queue }} were rejected or used up their attempts.
          runbook_url: docs/operate/alerts.md#odradekqueuemessagesfail

      - alert: OdradekQueueMessagesExpire
        expr: |
          max without (instance, pod, topic, partition) (odradek_queue_last_expiry_timestamp_seconds{expiring!="true"} > 0)
          > time() - 3600
        labels:
          severity: warning
        annotations:
          summary: Messages of queue {{ $labels.queue }} expired before a worker finished them.
          runbook_url: docs/operate/alerts.md#odradekqueuemessagesexpire

      # The patterns of the Python client write the dead letters of a consumer group to TOPIC.dlq.
      - alert: OdradekDeadLetterTopicGrows
        expr: |
          sum without (instance, pod, partition) (
            increase(kafka_topic_partition_current_offset{topic=~".+[.]dlq"}[1h]) and on (job) odradek_cluster_unknown_shards
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: Consumers have written dead letters to {{ $labels.topic }}.
          runbook_url: docs/operate/alerts.md#odradekdeadlettertopicgrows

      - alert: OdradekDeadLettersStuck
        expr: sum without (instance, pod, topic, partition, state) (odradek_queue_messages{state="dead_pending"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Queue {{ $labels.queue }} cannot write its dead letters.
          runbook_url: docs/operate/alerts.md#odradekdeadlettersstuck

      - alert: OdradekQueueHoldsRetention
        expr: sum without (instance, pod, partition) (odradek_queue_held_bytes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Queue {{ $labels.queue }} keeps {{ $value | humanize1024 }}B of topic {{ $labels.topic }} beyond its retention.
          runbook_url: docs/operate/alerts.md#odradekqueueholdsretention

      - alert: OdradekQueueLostMessages
        expr: sum without (instance, pod, topic, partition) (increase(odradek_queue_lost_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: Unfinished messages or dead letters of queue {{ $labels.queue }} were deleted.
          runbook_url: docs/operate/alerts.md#odradekqueuelostmessages

  - name: odradek-tiered-storage
    rules:
      - alert: OdradekUploadsWait
        expr: max without (instance, pod) (odradek_tier_oldest_waiting_seconds) > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A segment of {{ $labels.topic }} has waited {{ $value | humanizeDuration }} for its upload.
          runbook_url: docs/operate/alerts.md#odradekuploadswait

      - alert: OdradekTieredRecordsLost
        expr: max without (instance, pod) (odradek_tier_unreadable_offsets) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Offsets of {{ $labels.topic }} that tiered storage cannot read: {{ $value }}."
          runbook_url: docs/operate/alerts.md#odradektieredrecordslost

      - alert: OdradekStoreReadsFail
        expr: increase(odradek_tier_failed_reads_total[3m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Reads of {{ $labels.instance }} from tiered storage keep failing.
          runbook_url: docs/operate/alerts.md#odradekstorereadsfail

  # The nodes judge what is overdue, from the interval that each command has noted.
  - name: odradek-backups
    rules:
      - alert: OdradekBackupOverdue
        expr: max without (instance, pod) (odradek_backup_overdue) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A complete backup in {{ $labels.location }} is overdue.
          runbook_url: docs/operate/alerts.md#odradekbackupoverdue

      - alert: OdradekBackupDamaged
        expr: max without (instance, pod) (odradek_backup_damaged_files) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Backups in {{ $labels.location }} need files that are damaged or missing.
          runbook_url: docs/operate/alerts.md#odradekbackupdamaged

      - alert: OdradekStandbyStopped
        expr: max without (instance, pod) (odradek_standby_following) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The standby does not follow {{ $labels.location }}.
          runbook_url: docs/operate/alerts.md#odradekstandbystopped

      - alert: OdradekStandbyBehind
        expr: max without (instance, pod) (odradek_standby_overdue and odradek_standby_following == 1) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The standby follows {{ $labels.location }}, but has no recent backup.
          runbook_url: docs/operate/alerts.md#odradekstandbybehind

      - alert: OdradekMigrationStopped
        expr: max without (instance, pod) (odradek_migration_stopped_topics) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Topics of a migration that no copy follows: {{ $value }}."
          runbook_url: docs/operate/alerts.md#odradekmigrationstopped
