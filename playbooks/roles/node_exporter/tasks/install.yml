---
- name: Install the package or the release archive
  ansible.builtin.include_role: {name: broker_trio.cluster.common, tasks_from: monitoring_program.yml, apply: {tags: [node_exporter_install]}}
  vars:
    archive: "{{ node_exporter_archive }}"
    local_debs: "{{ node_exporter_debs }}"
  when: my_system.monitoring == 'archives' or node_exporter_debs | length > 0 or 'prometheus-node-exporter' not in host_now.facts.packages
