---
- name: Start the server, or restart it if its files have changed
  broker_trio.cluster.rmq_files:
    apply:
      - name: "{{ server.kind }}"
        files: ["{{ server.unit_file }}", "{{ server.settings_file }}"]
        hashes: "{{ common_server_digests }}"
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet {{ server.unit }}
          - systemctl restart {{ server.unit }}
        holds: systemctl is-active --quiet {{ server.unit }}
