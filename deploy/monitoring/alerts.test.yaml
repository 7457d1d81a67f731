# `promtool test rules alerts.test.yaml`. Each test has series that fire an alert beside similar ones that must not.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: an election is no alert, a lost majority is
    interval: 1m
    input_series:
      - {series: 'odradek_raft_leader{instance="a",group="0"}', values: 1 -1 2 2 -1x5}
      - {series: 'odradek_raft_leader{instance="a",group="1"}', values: -1x9}
      - {series: 'odradek_broker_up{instance="b",node_id="1"}', values: 1x9}
    alert_rule_test:
      - {alertname: OdradekNoController, eval_time: 1m, exp_alerts: []}
      - {alertname: OdradekNoController, eval_time: 3m, exp_alerts: []}
      - alertname: OdradekNoController
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, group: "0"}
            exp_annotations:
              summary: "a knows no active controller."
              runbook_url: docs/operate/alerts.md#odradeknocontroller

  - name: a shard counts when no voter knows its leader, and the metadata has one
    interval: 1m
    input_series:
      - {series: 'odradek_raft_leader{instance="a",group="0"}', values: 1x6 -1x3}
      - {series: 'odradek_raft_leader{instance="a",group="1"}', values: -1x10}
      - {series: 'odradek_raft_leader{instance="b",group="1"}', values: 2 -1 2 2 -1x6}
    alert_rule_test:
      - {alertname: OdradekShardWithoutLeader, eval_time: 3m, exp_alerts: []}
      - alertname: OdradekShardWithoutLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Coordinator shards without a leader: 1."
              runbook_url: docs/operate/alerts.md#odradekshardwithoutleader
      - {alertname: OdradekShardWithoutLeader, eval_time: 9m, exp_alerts: []}

  - name: all nodes are gone
    interval: 1m
    input_series:
      - {series: 'odradek_broker_up{instance="a",node_id="1"}', values: 1 1 stale}
    alert_rule_test:
      - {alertname: OdradekNoController, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekNoController
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Prometheus knows no active controller."
              runbook_url: docs/operate/alerts.md#odradeknocontroller

  - name: a node stays down while the active controller changes
    interval: 1m
    input_series:
      - {series: 'odradek_broker_up{instance="a",node_id="3"}', values: 1 0 stale}
      - {series: 'odradek_broker_up{instance="b",node_id="3"}', values: _ _ 0x5}
      - {series: 'odradek_broker_up{instance="b",node_id="2"}', values: _ _ 0 1x4}
      - {series: 'odradek_voter_up{instance="a",node_id="3"}', values: 1 0 stale}
      - {series: 'odradek_voter_up{instance="b",node_id="3"}', values: _ _ 0x5}
      - {series: 'odradek_voter_up{instance="b",node_id="2"}', values: _ _ 0 1x4}
    alert_rule_test:
      - {alertname: OdradekBrokerDown, eval_time: 2m, exp_alerts: []}
      - alertname: OdradekBrokerDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, node_id: "3"}
            exp_annotations:
              summary: "Broker 3 does not serve clients."
              runbook_url: docs/operate/alerts.md#odradekbrokerdown
      - {alertname: OdradekVoterDown, eval_time: 2m, exp_alerts: []}
      - alertname: OdradekVoterDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, node_id: "3"}
            exp_annotations:
              summary: "Voter 3 does not answer the active controller."
              runbook_url: docs/operate/alerts.md#odradekvoterdown

  - name: node 2 is behind a cut link, node 4 has a blocked port, and node 3 is down
    interval: 1m
    input_series:
      - {series: 'odradek_peer_unreachable{instance="b",node_id="2",peer="1",address="a:9093"}', values: _ 1x5}
      - {series: 'odradek_peer_unreachable{instance="a",node_id="1",peer="3",address="c:9092"}', values: _ 1x5}
      - {series: 'odradek_peer_unreachable{instance="a",node_id="1",peer="4",address="d:9092"}', values: _ 1x5}
      - {series: 'odradek_peer_unreachable{instance="d",node_id="4",peer="1"}', values: 0x6}
      - {series: 'odradek_node_in_service{instance="a",node_id="1"}', values: 1x6}
      - {series: 'odradek_node_in_service{instance="b",node_id="2"}', values: 1 0x5}
      - {series: 'odradek_node_in_service{instance="c",node_id="3"}', values: 1 stale}
      - {series: 'odradek_node_in_service{instance="d",node_id="4"}', values: 1 0x5}
      - {series: 'odradek_broker_up{instance="a",node_id="2"}', values: 1 0x5}
      - {series: 'odradek_broker_up{instance="a",node_id="3"}', values: 1 0x5}
      - {series: 'odradek_broker_up{instance="a",node_id="4"}', values: 1 0x5}
      - {series: 'odradek_raft_leader{instance="b",group="0"}', values: 1 -1x5}
      - {series: 'odradek_raft_is_leader{instance="a",group="0"}', values: 1x3 0x2}
    alert_rule_test:
      - {alertname: OdradekLinkCut, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekLinkCut
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b, node_id: "2", peer: "1", address: "a:9093"}
            exp_annotations:
              summary: "Node 2 cannot reach node 1 at a:9093, although both run."
              runbook_url: docs/operate/alerts.md#odradeklinkcut
          - exp_labels: {severity: warning, instance: a, node_id: "1", peer: "4", address: "d:9092"}
            exp_annotations:
              summary: "Node 1 cannot reach node 4 at d:9092, although both run."
              runbook_url: docs/operate/alerts.md#odradeklinkcut
      - alertname: OdradekBrokerDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, node_id: "3"}
            exp_annotations:
              summary: "Broker 3 does not serve clients."
              runbook_url: docs/operate/alerts.md#odradekbrokerdown
      - {alertname: OdradekNoController, eval_time: 3m, exp_alerts: []}
      - alertname: OdradekNoController
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, group: "0"}
            exp_annotations:
              summary: "b knows no active controller."
              runbook_url: docs/operate/alerts.md#odradeknocontroller

  - name: a certificate has 30 days and two minutes left
    interval: 1m
    input_series:
      - {series: 'odradek_tls_certificate_expiry_timestamp_seconds{instance="a",listener="SSL"}', values: 2592120x5}
    alert_rule_test:
      - {alertname: OdradekCertificateExpires, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekCertificateExpires
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, listener: SSL}
            exp_annotations:
              summary: "The certificate of the listener SSL of a has less than 30 days left."
              runbook_url: docs/operate/alerts.md#odradekcertificateexpires

  - name: partitions are summed over the nodes, without those of Apache Kafka
    interval: 1m
    input_series:
      - {series: 'odradek_node_info{job="o",instance="a"}', values: 1x20}
      - {series: 'odradek_node_info{job="o",instance="b"}', values: 1x20}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="o",instance="a"}', values: 0 2x19}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="kafka",instance="k"}', values: 9x20}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="o",instance="a"}', values: 0 1x19}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="o",instance="b"}', values: 0 3x19}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="kafka",instance="k"}', values: 9x20}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="o",instance="a"}', values: 0 1x19}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="o",instance="b"}', values: 0 3x19}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="kafka",instance="k"}', values: 9x20}
    alert_rule_test:
      - {alertname: OdradekPartitionsOffline, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekPartitionsOffline
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: o}
            exp_annotations:
              summary: "Partitions without a leader: 2."
              runbook_url: docs/operate/alerts.md#odradekpartitionsoffline
      - {alertname: OdradekPartitionsUnderMinIsr, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekPartitionsUnderMinIsr
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: o}
            exp_annotations:
              summary: "Partitions that reject writes with acks=all: 4."
              runbook_url: docs/operate/alerts.md#odradekpartitionsunderminisr
      - {alertname: OdradekPartitionsUnderReplicated, eval_time: 10m, exp_alerts: []}
      - alertname: OdradekPartitionsUnderReplicated
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: o}
            exp_annotations:
              summary: "Partitions with a replica that is not in sync: 4."
              runbook_url: docs/operate/alerts.md#odradekpartitionsunderreplicated

  - name: a failed disk and a full one have one alert each
    interval: 1m
    input_series:
      - {series: 'odradek_log_directory_online{instance="a",directory="/failed"}', values: 1 0x5}
      - {series: 'odradek_log_directory_writable{instance="a",directory="/failed"}', values: 1 0x5}
      - {series: 'odradek_log_directory_online{instance="a",directory="/full"}', values: 1x6}
      - {series: 'odradek_log_directory_writable{instance="a",directory="/full"}', values: 1 0x5}
    alert_rule_test:
      - {alertname: OdradekDiskFailed, eval_time: 0m, exp_alerts: []}
      - alertname: OdradekDiskFailed
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, directory: /failed}
            exp_annotations:
              summary: "The log directory /failed of a is offline."
              runbook_url: docs/operate/alerts.md#odradekdiskfailed
      - {alertname: OdradekDiskTakesNoWrites, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekDiskTakesNoWrites
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, directory: /full}
            exp_annotations:
              summary: "The disk of /full on a is full or hangs."
              runbook_url: docs/operate/alerts.md#odradekdisktakesnowrites

  - name: a Raft log hangs for a moment, and later for long
    interval: 1m
    input_series:
      - {series: 'odradek_raft_log_writable{instance="a",directory="/meta"}', values: 1 0 1 0x3}
    alert_rule_test:
      - {alertname: OdradekDiskTakesNoWrites, eval_time: 3m, exp_alerts: []}
      - alertname: OdradekDiskTakesNoWrites
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, directory: /meta}
            exp_annotations:
              summary: "The disk of /meta on a is full or hangs."
              runbook_url: docs/operate/alerts.md#odradekdisktakesnowrites

  - name: one disk is slow, one hangs, and one is well
    interval: 1m
    input_series:
      - {series: 'odradek_log_directory_slow_sync_seconds{instance="a",directory="/slow"}', values: 0 0.3x3}
      - {series: 'odradek_log_directory_writable{instance="a",directory="/slow"}', values: 1x4}
      - {series: 'odradek_log_directory_slow_sync_seconds{instance="a",directory="/hangs"}', values: 0 9x3}
      - {series: 'odradek_log_directory_writable{instance="a",directory="/hangs"}', values: 1 0x3}
      - {series: 'odradek_log_directory_slow_sync_seconds{instance="a",directory="/well"}', values: 0x4}
      - {series: 'odradek_log_directory_writable{instance="a",directory="/well"}', values: 1x4}
    alert_rule_test:
      - {alertname: OdradekDiskSlow, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekDiskSlow
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, directory: /slow}
            exp_annotations:
              summary: "The disk of /slow on a takes 300ms for a sync."
              runbook_url: docs/operate/alerts.md#odradekdiskslow

  - name: a disk fills
    interval: 1m
    input_series:
      - {series: 'odradek_log_directory_size_bytes{instance="a",directory="/data"}', values: 1000x10}
      - {series: 'odradek_log_directory_free_bytes{instance="a",directory="/data"}', values: 100 100 80x8}
    alert_rule_test:
      - {alertname: OdradekDiskSpaceLow, eval_time: 6m, exp_alerts: []}
      - alertname: OdradekDiskSpaceLow
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, directory: /data}
            exp_annotations:
              summary: "8% of /data is free on a."
              runbook_url: docs/operate/alerts.md#odradekdiskspacelow

  - name: a failed compaction counts for an hour
    interval: 1m
    input_series:
      - {series: 'odradek_compaction_failures_total{instance="a"}', values: 0 0 1x70}
    alert_rule_test:
      - {alertname: OdradekCompactionFails, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekCompactionFails
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a could not compact a log."
              runbook_url: docs/operate/alerts.md#odradekcompactionfails
      - {alertname: OdradekCompactionFails, eval_time: 65m, exp_alerts: []}

  - name: a group that is behind and reads, or has nothing to read, is not stalled
    interval: 1m
    input_series:
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="stalled",topic="t",partition="0"}', values: 0 1x29}
      - {series: 'kafka_consumergroup_current_offset{instance="a",consumergroup="stalled",topic="t",partition="0"}', values: 5x30}
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="slow",topic="t",partition="0"}', values: 1x30}
      - {series: 'kafka_consumergroup_current_offset{instance="a",consumergroup="slow",topic="t",partition="0"}', values: 0+10x30}
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="done",topic="t",partition="0"}', values: 0x30}
      - {series: 'kafka_consumergroup_lag{instance="a",consumergroup="done",topic="t",partition="0"}', values: 990x30}
      - {series: 'kafka_consumergroup_current_offset{instance="a",consumergroup="done",topic="t",partition="0"}', values: 5x30}
      - {series: 'kafka_consumergroup_lag{instance="a",consumergroup="moved-on",topic="t",partition="0"}', values: 9x30}
      - {series: 'kafka_consumergroup_current_offset{instance="a",consumergroup="moved-on",topic="t",partition="0"}', values: 5x30}
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="deleted",topic="t",partition="0"}', values: 1x9 stale}
      - {series: 'kafka_consumergroup_current_offset{instance="a",consumergroup="deleted",topic="t",partition="0"}', values: 5x9 stale}
    alert_rule_test:
      - {alertname: OdradekGroupStalled, eval_time: 15m, exp_alerts: []}
      - alertname: OdradekGroupStalled
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, consumergroup: stalled, topic: t}
            exp_annotations:
              summary: "Group stalled has unread records in t, and commits nothing."
              runbook_url: docs/operate/alerts.md#odradekgroupstalled

  - name: a group without a commit is stalled only while it has members
    interval: 1m
    input_series:
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="hung",topic="t",partition="0"}', values: 1x5 0 1x5 stale 1x9}
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="left",topic="t",partition="0"}', values: 1x9 stale}
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="latest",topic="t",partition="0"}', values: 0x30}
      - {series: 'odradek_group_has_unread{instance="a",consumergroup="console-consumer-7",topic="t",partition="0"}', values: 1x30}
    alert_rule_test:
      - {alertname: OdradekGroupStalled, eval_time: 14m, exp_alerts: []}
      - alertname: OdradekGroupStalled
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, consumergroup: hung, topic: t}
            exp_annotations:
              summary: "Group hung has unread records in t, and commits nothing."
              runbook_url: docs/operate/alerts.md#odradekgroupstalled

  - name: a rebalance does not end
    interval: 1m
    input_series:
      - {series: 'odradek_group_oldest_rebalance_seconds{instance="a",type="classic"}', values: 0+60x5}
    alert_rule_test:
      - {alertname: OdradekRebalanceStuck, eval_time: 2m, exp_alerts: []}
      - alertname: OdradekRebalanceStuck
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, type: classic}
            exp_annotations:
              summary: "A classic group has been rebalancing for 3m 0s."
              runbook_url: docs/operate/alerts.md#odradekrebalancestuck

  - name: a full queue has an alert unless it drops messages, and so has one that a key blocks
    interval: 1m
    input_series:
      - {series: 'odradek_queue_full_partitions{instance="a",queue="mails",topic="mails",partition="0",overflow="reject-publish"}', values: 0 0 1x8}
      - {series: 'odradek_queue_full_partitions{instance="a",queue="amqp.r",topic="amqp.r",partition="0",overflow="drop-head"}', values: 1x10}
      - {series: 'odradek_queue_blocked_partitions{instance="a",queue="mails",topic="mails",partition="0"}', values: 0 0 1x8}
    alert_rule_test:
      - {alertname: OdradekQueueFull, eval_time: 2m, exp_alerts: []}
      - alertname: OdradekQueueFull
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mails}
            exp_annotations:
              summary: "Queue mails is full, and refuses publishers."
              runbook_url: docs/operate/alerts.md#odradekqueuefull
      - {alertname: OdradekQueueBlockedByKey, eval_time: 6m, exp_alerts: []}
      - alertname: OdradekQueueBlockedByKey
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mails}
            exp_annotations:
              summary: "The messages of one key keep the ordered queue mails from reaching other keys."
              runbook_url: docs/operate/alerts.md#odradekqueueblockedbykey

  - name: a queue has one alert for all its partitions
    interval: 1m
    input_series:
      - {series: 'odradek_queue_oldest_ready_seconds{instance="a",queue="mails",topic="mails",partition="0"}', values: 0+60x20}
      - {series: 'odradek_queue_oldest_ready_seconds{instance="a",queue="mails",topic="mails",partition="1"}', values: 0+59x20}
      - {series: 'odradek_queue_oldest_ready_seconds{instance="a",queue="amqp.r",topic="amqp.r",expiring="true"}', values: 0+60x20}
      - {series: 'odradek_queue_messages{instance="a",queue="mails",topic="mails",partition="0",state="dead_pending"}', values: 1 0 2x18}
      - {series: 'odradek_queue_messages{instance="a",queue="mails",topic="mails",partition="0",state="dead"}', values: 7x20}
      - {series: 'odradek_queue_held_bytes{instance="a",queue="mails",topic="mails",partition="0"}', values: 0 0 2048x18}
      - {series: 'odradek_queue_lost_total{instance="a",queue="mails",topic="mails",partition="0"}', values: 4 4 4 6x17}
    alert_rule_test:
      - {alertname: OdradekQueueBacklog, eval_time: 11m, exp_alerts: []}
      - alertname: OdradekQueueBacklog
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mails}
            exp_annotations:
              summary: "A message of queue mails has waited 12m 0s for a worker."
              runbook_url: docs/operate/alerts.md#odradekqueuebacklog
      - {alertname: OdradekDeadLettersStuck, eval_time: 6m, exp_alerts: []}
      - alertname: OdradekDeadLettersStuck
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mails}
            exp_annotations:
              summary: "Queue mails cannot write its dead letters."
              runbook_url: docs/operate/alerts.md#odradekdeadlettersstuck
      - {alertname: OdradekQueueHoldsRetention, eval_time: 6m, exp_alerts: []}
      - alertname: OdradekQueueHoldsRetention
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mails, topic: mails}
            exp_annotations:
              summary: "Queue mails keeps 2kiB of topic mails beyond its retention."
              runbook_url: docs/operate/alerts.md#odradekqueueholdsretention
      - {alertname: OdradekQueueLostMessages, eval_time: 2m, exp_alerts: []}
      - alertname: OdradekQueueLostMessages
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mails}
            exp_annotations:
              summary: "Unfinished messages or dead letters of queue mails were deleted."
              runbook_url: docs/operate/alerts.md#odradekqueuelostmessages

  - name: a failure or an expiry counts for an hour, or until its dead letters are gone
    interval: 1m
    input_series:
      - {series: 'odradek_queue_last_failure_timestamp_seconds{instance="a",queue="new",topic="new",partition="0"}', values: _ _ 100x70}
      - {series: 'odradek_queue_last_failure_timestamp_seconds{instance="a",queue="new",topic="new",partition="1"}', values: _ _ 0x70}
      - {series: 'odradek_queue_last_failure_timestamp_seconds{instance="a",queue="redriven",topic="r",partition="0"}', values: 0 50 0x70}
      - {series: 'odradek_queue_last_expiry_timestamp_seconds{instance="a",queue="codes",topic="codes",partition="0"}', values: 0 0 100x70}
      - {series: 'odradek_queue_last_expiry_timestamp_seconds{instance="a",queue="amqp.delay",topic="amqp.delay",expiring="true"}', values: 0+60x72}
    alert_rule_test:
      - alertname: OdradekQueueMessagesFail
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, queue: new}
            exp_annotations:
              summary: "Messages of queue new were rejected or used up their attempts."
              runbook_url: docs/operate/alerts.md#odradekqueuemessagesfail
      - {alertname: OdradekQueueMessagesFail, eval_time: 62m, exp_alerts: []}
      - alertname: OdradekQueueMessagesExpire
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, queue: codes}
            exp_annotations:
              summary: "Messages of queue codes expired before a worker finished them."
              runbook_url: docs/operate/alerts.md#odradekqueuemessagesexpire
      - {alertname: OdradekQueueMessagesExpire, eval_time: 62m, exp_alerts: []}

  - name: only a new record in a dead-letter topic of Odradek counts
    interval: 1m
    input_series:
      - {series: 'odradek_cluster_unknown_shards{job="o",instance="a"}', values: 0x70}
      - {series: 'kafka_topic_partition_current_offset{job="o",instance="a",topic="mails.dlq",partition="0"}', values: 0 0 3x68}
      - {series: 'kafka_topic_partition_current_offset{job="o",instance="a",topic="old.dlq",partition="0"}', values: 7x70}
      - {series: 'kafka_topic_partition_current_offset{job="o",instance="a",topic="mails",partition="0"}', values: 0+5x70}
      - {series: 'kafka_topic_partition_current_offset{job="kafka",instance="k",topic="k.dlq",partition="0"}', values: 0+5x70}
    alert_rule_test:
      - alertname: OdradekDeadLetterTopicGrows
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: o, topic: mails.dlq}
            exp_annotations:
              summary: "Consumers have written dead letters to mails.dlq."
              runbook_url: docs/operate/alerts.md#odradekdeadlettertopicgrows
      - {alertname: OdradekDeadLetterTopicGrows, eval_time: 65m, exp_alerts: []}

  - name: a transaction outlives its timeout
    interval: 1m
    input_series:
      - {series: 'odradek_transaction_overdue_seconds{instance="a"}', values: 0+60x5}
      - {series: 'odradek_transaction_overdue_seconds{instance="b"}', values: 0x5}
    alert_rule_test:
      - {alertname: OdradekTransactionHangs, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekTransactionHangs
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "A transaction is unfinished 2m 0s after its timeout."
              runbook_url: docs/operate/alerts.md#odradektransactionhangs

  - name: the uploads of one topic wait, and an old segment of another is uploaded at once
    interval: 1m
    input_series:
      - {series: 'odradek_tier_oldest_waiting_seconds{instance="a",topic="stuck"}', values: 0+60x25 0}
      - {series: 'odradek_tier_oldest_waiting_seconds{instance="a",topic="quiet"}', values: 0x20 86400 0x5}
    alert_rule_test:
      - {alertname: OdradekUploadsWait, eval_time: 20m, exp_alerts: []}
      - alertname: OdradekUploadsWait
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, topic: stuck}
            exp_annotations:
              summary: "A segment of stuck has waited 21m 0s for its upload."
              runbook_url: docs/operate/alerts.md#odradekuploadswait
      - {alertname: OdradekUploadsWait, eval_time: 26m, exp_alerts: []}

  - name: an object is lost until its offsets are trimmed
    interval: 1m
    input_series:
      - {series: 'odradek_tier_unreadable_offsets{instance="a",topic="events"}', values: 0 500x3 0}
    alert_rule_test:
      - {alertname: OdradekTieredRecordsLost, eval_time: 1m, exp_alerts: []}
      - alertname: OdradekTieredRecordsLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, topic: events}
            exp_annotations:
              summary: "Offsets of events that tiered storage cannot read: 500."
              runbook_url: docs/operate/alerts.md#odradektieredrecordslost
      - {alertname: OdradekTieredRecordsLost, eval_time: 5m, exp_alerts: []}

  - name: reads from the store fail for minutes, or only once
    interval: 1m
    input_series:
      - {series: 'odradek_tier_failed_reads_total{instance="a"}', values: 0+20x7 140x5}
      - {series: 'odradek_tier_failed_reads_total{instance="b"}', values: 0 3x12}
    alert_rule_test:
      - {alertname: OdradekStoreReadsFail, eval_time: 5m, exp_alerts: []}
      - alertname: OdradekStoreReadsFail
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Reads of a from tiered storage keep failing.
              runbook_url: docs/operate/alerts.md#odradekstorereadsfail
      - {alertname: OdradekStoreReadsFail, eval_time: 12m, exp_alerts: []}

  - name: a backup is overdue, also while another node takes over the cluster's series
    interval: 1m
    input_series:
      - {series: 'odradek_backup_overdue{instance="a",location="/late"}', values: 0 1 1 1 stale}
      - {series: 'odradek_backup_overdue{instance="b",location="/late"}', values: _x4 1x3 0}
      - {series: 'odradek_backup_overdue{instance="a",location="/fresh"}', values: 0x10}
    alert_rule_test:
      - {alertname: OdradekBackupOverdue, eval_time: 5m, exp_alerts: []}
      - alertname: OdradekBackupOverdue
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, location: /late}
            exp_annotations:
              summary: "A complete backup in /late is overdue."
              runbook_url: docs/operate/alerts.md#odradekbackupoverdue
      - {alertname: OdradekBackupOverdue, eval_time: 8m, exp_alerts: []}

  - name: a damaged file stays until its last backup is deleted
    interval: 1m
    input_series:
      - {series: 'odradek_backup_damaged_files{instance="a",location="/old"}', values: 0 2x6 0}
    alert_rule_test:
      - {alertname: OdradekBackupDamaged, eval_time: 5m, exp_alerts: []}
      - alertname: OdradekBackupDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, location: /old}
            exp_annotations:
              summary: "Backups in /old need files that are damaged or missing."
              runbook_url: docs/operate/alerts.md#odradekbackupdamaged
      - {alertname: OdradekBackupDamaged, eval_time: 8m, exp_alerts: []}

  - name: a standby first gets no backups, and then loses its follower
    interval: 1m
    input_series:
      - {series: 'odradek_standby_overdue{instance="a",location="/b"}', values: 0 1x20}
      - {series: 'odradek_standby_following{instance="a",location="/b"}', values: 1x9 0x10}
    alert_rule_test:
      - alertname: OdradekStandbyBehind
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, location: /b}
            exp_annotations:
              summary: "The standby follows /b, but has no recent backup."
              runbook_url: docs/operate/alerts.md#odradekstandbybehind
      - {alertname: OdradekStandbyStopped, eval_time: 6m, exp_alerts: []}
      - alertname: OdradekStandbyStopped
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, location: /b}
            exp_annotations:
              summary: "The standby does not follow /b."
              runbook_url: docs/operate/alerts.md#odradekstandbystopped
      - {alertname: OdradekStandbyBehind, eval_time: 15m, exp_alerts: []}

  - name: a copy has stopped for some topics
    interval: 1m
    input_series:
      - {series: 'odradek_migration_stopped_topics{instance="a"}', values: 0 2x20}
    alert_rule_test:
      - {alertname: OdradekMigrationStopped, eval_time: 15m, exp_alerts: []}
      - alertname: OdradekMigrationStopped
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Topics of a migration that no copy follows: 2."
              runbook_url: docs/operate/alerts.md#odradekmigrationstopped
