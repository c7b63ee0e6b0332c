---
- name: Restart the service if its arguments changed
  broker_trio.cluster.rmq_files:
    apply:
      - name: grafana # Grafana notices changed dashboards by itself
        files: "{{ grafana_provisioning_files | map(attribute='path') + ([grafana_drop_in] if grafana_is_ours else []) }}"
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet grafana-server.service
          - systemctl restart grafana-server.service
        holds: systemctl is-active --quiet grafana-server.service
