---
argument_specs:
  main:
    short_description: Grafana, with its data source and dashboards.
    options:
      grafana_package:
        type: str
        default: ""
        description: >-
          Controller directory with the .deb or .rpm files of Grafana and its dependencies, instead of a repository.
      grafana_port:
        type: int
        default: 3000
        description: Grafana's port. Without grafana_install, set it to the port that your Grafana already uses.
      grafana_dashboards:
        type: str
        default: /var/lib/grafana/dashboards/broker-trio
        description: Directory for the dashboards.
      grafana_install:
        type: bool
        default: false
        description: Install Grafana on the monitors, and set its admin password and home page.
      grafana_repository:
        type: str
        default: ""
        description: URL of a mirror of Grafana's apt or rpm repository; empty uses Grafana's own.
      grafana_repository_key:
        type: str
        default: ""
        description: URL of the repository's ASCII-armored key; empty means gpg.key in the repository.
      grafana_admin_password:
        type: str
        default: ""
        description: Password of Grafana's user admin, for grafana_install. Keep it in the vault.
      grafana_url:
        type: str
        default: ""
        description: URL of an existing Grafana that gets the data source and dashboards through its API.
      grafana_token:
        type: str
        default: ""
        description: Token of a service account with the role Admin at grafana_url. Keep it in the vault.
      grafana_ca_file:
        type: str
        default: ""
        description: Controller file with the CA of grafana_url; empty uses the system's.
      grafana_prometheus_url:
        type: str
        default: ""
        description: URL at which the Grafana of grafana_url reaches Prometheus; empty means the first monitor.
