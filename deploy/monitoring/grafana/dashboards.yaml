apiVersion: 1
providers:
  - name: Odradek
    type: file
    options:
      path: /etc/grafana/dashboards
