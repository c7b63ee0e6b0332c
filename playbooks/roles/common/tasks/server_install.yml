---
- name: Install the unit
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ server.unit_file }}"
        content: "{{ common_server_texts.unit }}"
        validate: "{{ verify_unit }} %s"
