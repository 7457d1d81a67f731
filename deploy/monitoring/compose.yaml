# Adds Prometheus and Grafana to the three nodes of ../compose.yaml. Paths are relative to that file.
#
#   docker compose -f deploy/compose.yaml -f deploy/monitoring/compose.yaml up -d --build
#
# Grafana:      http://localhost:3000 (no login to look; admin and $GRAFANA_PASSWORD, by default admin, to edit)
# Prometheus:   http://localhost:9090/alerts

# Docker resolves this name to the nodes that run, so the cluster's series keep one `instance` when a node fails.
x-any-node: &any-node
  networks:
    default:
      aliases: [odradek]

services:
  odradek-1: *any-node
  odradek-2: *any-node
  odradek-3: *any-node

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    restart: unless-stopped
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./monitoring/prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    restart: unless-stopped
    ports:
      - "127.0.0.1:3000:3000"
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:-admin}
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/odradek.json
    volumes:
      - ./monitoring/grafana/datasources.yaml:/etc/grafana/provisioning/datasources/odradek.yaml:ro
      - ./monitoring/grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/odradek.yaml:ro
      - ./monitoring/grafana/odradek.json:/etc/grafana/dashboards/odradek.json:ro
      - grafana:/var/lib/grafana

volumes:
  prometheus:
  grafana:
