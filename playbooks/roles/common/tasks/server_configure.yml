---
- name: Render configuration
  broker_trio.cluster.rmq_files:
    folders:
      - {path: "{{ server.settings_file | dirname }}", group: "{{ base_user | default('broker-trio') }}", mode: "0750"}
    files:
      - path: "{{ server.settings_file }}"
        content: "{{ common_server_texts.settings }}"
        group: "{{ base_user | default('broker-trio') }}"
        mode: "0640"
        validate: "{{ wanted_program }} {{ server.kind }} --check --config %s"
