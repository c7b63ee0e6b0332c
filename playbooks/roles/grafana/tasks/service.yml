---
- name: Restart the service if its arguments changed
  rmq_files:
    apply:
      - name: grafana # Grafana notices changed dashboards by itself
        files: ["{{ grafana_files[0].path }}", "{{ grafana_files[1].path }}"]
        run:
          - systemctl enable --quiet grafana-server.service
          - systemctl restart grafana-server.service
        holds: systemctl is-active --quiet grafana-server.service
  when: grafana_is.versions | length > 0
