---
- name: Create the data directory and install the unit
  broker_trio.cluster.rmq_files:
    folders:
      - {path: "{{ nameserver_data }}", owner: "{{ nameserver_user }}", group: "{{ nameserver_user }}", mode: "0750"}
    files:
      - path: "{{ nameserver_paths.unit }}"
        content: "{{ nameserver_texts.unit }}"
        validate: "{{ verify_unit }} %s"
