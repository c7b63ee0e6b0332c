---
- name: Render configuration
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ nameserver_paths.settings }}"
        content: "{{ nameserver_texts.settings }}"
        group: "{{ nameserver_user }}"
        mode: "0640"
        validate: "{{ runtime_root | default('/opt/broker-trio') }}/{{ wanted_release }}/bin/broker-trio nameserver --check --config %s"
