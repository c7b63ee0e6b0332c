---
argument_specs:
  main:
    short_description: Grafana's data source and dashboards.
    options:
      grafana_package:
        type: str
        default: ""
        description: >-
          Controller directory with the .deb files of Grafana and its dependencies; empty uses an installed
          Grafana, if any.
      grafana_port:
        type: int
        default: 3000
        description: Port from Grafana's own configuration.
      grafana_dashboards:
        type: str
        default: /var/lib/grafana/dashboards/broker-trio
        description: Directory for the dashboards.
