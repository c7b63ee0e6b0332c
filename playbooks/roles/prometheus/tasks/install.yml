---
- name: Install the package or the release archive
  ansible.builtin.include_role: {name: broker_trio.cluster.common, tasks_from: monitoring_program.yml, apply: {tags: [prometheus_install]}}
  vars:
    archive: "{{ prometheus_archive }}"
    local_debs: "{{ prometheus_debs }}"
  when: my_system.monitoring == 'archives' or prometheus_debs | length > 0 or 'prometheus' not in host_now.facts.packages
