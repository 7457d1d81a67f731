# Prometheus for the three nodes of ../compose.yaml. For other nodes, replace the targets.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  # What each node knows of itself, under the names of the JMX exporter and Odradek's own.
  - job_name: odradek
    metrics_path: /metrics/node
    static_configs:
      - targets: [odradek-1:9644, odradek-2:9644, odradek-3:9644]

  # Offsets and lag of the whole cluster, under the names of kafka_exporter. The name leads to any node that runs.
  - job_name: odradek-cluster
    metrics_path: /metrics/cluster
    static_configs:
      - targets: [odradek:9644]
