---
- name: Write the pair's key with restricted permissions
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ broker_key_file }}"
        content: "{{ broker_pair_key }}"
        group: "{{ broker_user if cluster_is_secured else 'root' }}"
        mode: "{{ '0640' if cluster_is_secured else '0600' }}"
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  when: broker_is_pair
  no_log: "{{ ops_hide_secrets | default(true) }}"
  diff: false
