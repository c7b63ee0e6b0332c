---
- name: Install the package or the release archive
  ansible.builtin.include_role: {name: broker_trio.cluster.common, tasks_from: monitoring_program.yml, apply: {tags: [alertmanager_install]}}
  vars:
    archive: "{{ alertmanager_archive }}"
    local_debs: "{{ alertmanager_debs }}"
  when: my_system.monitoring == 'archives' or alertmanager_debs | length > 0 or 'prometheus-alertmanager' not in host_now.facts.packages
