---
- name: Start the server, or restart it if its files have changed
  broker_trio.cluster.rmq_files:
    apply:
      - name: "{{ server.kind }}"
        files: ["{{ server.unit_file }}", "{{ server.settings_file }}"]
        hashes: >-
          {{ {server.unit_file: common_server_texts.unit | hash('sha256'), server.settings_file: common_server_texts.settings | hash('sha256')}
             if ansible_check_mode else {} }}
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet {{ server.unit }}
          - systemctl restart {{ server.unit }}
        holds: systemctl is-active --quiet {{ server.unit }}
