---
grafana_package: ""
grafana_port: 3000
grafana_dashboards: /var/lib/grafana/dashboards/broker-trio
grafana_install: false
grafana_repository: ""
grafana_repository_key: ""
grafana_admin_password: ""
grafana_url: ""
grafana_token: ""
grafana_ca_file: ""
grafana_prometheus_url: ""
